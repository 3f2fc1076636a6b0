//! Evaluates a parsed template for an object.

use super::data::{Data, Scope};
use super::error::{Evaluated, Reason, TemplateError};
use super::parse::{Command, Node, Pipe, Term};
use super::value::Value;
use super::{MOST_LEVELS, Template, function};

/// Effect of `break` and `continue` on the rest of a loop's body.
#[derive(PartialEq, Eq)]
enum Flow {
    On,
    Break,
    Continue,
}

struct Run<'a> {
    template: &'a Template,
    scope: &'a dyn Scope,
    out: String,
    variables: Vec<(String, Data<'a>)>,
    /// Names of the templates that are being rendered, within each other.
    calls: Vec<&'a str>,
    levels: usize,
    steps: usize,
}

pub(super) fn render(
    template: &Template,
    object: &Value,
    kind: &str,
    scope: &dyn Scope,
) -> Evaluated<String> {
    let root = Data::root(object, kind);
    let variables = vec![(String::new(), root.clone())];
    let mut run =
        Run { template, scope, out: String::new(), variables, calls: Vec::new(), levels: 0, steps: 0 };
    run.nodes(&template.nodes, &root)?;
    Ok(run.out)
}

fn misused<T>(text: impl Into<String>) -> Evaluated<T> {
    Reason::Use(text.into()).err()
}

impl<'a> Run<'a> {
    /// Counts steps, and refuses more than the scope allows.
    fn spend(&mut self, steps: usize) -> Evaluated<()> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > self.scope.most_steps() { Reason::Size.err() } else { Ok(()) }
    }

    fn nodes(&mut self, nodes: &'a [Node], dot: &Data<'a>) -> Evaluated<Flow> {
        for node in nodes {
            self.spend(1)?;
            let flow = self.node(node, dot)?;
            if flow != Flow::On && !self.scope.is_check() {
                return Ok(flow);
            }
        }
        Ok(Flow::On)
    }

    fn node(&mut self, node: &'a Node, dot: &Data<'a>) -> Evaluated<Flow> {
        let known = self.variables.len();
        let flow = match node {
            Node::Text(text) => {
                self.print(text)?;
                return Ok(Flow::On);
            }
            Node::Action(pipe) => {
                let value = self.pipe(pipe, dot)?;
                if pipe.variables.is_empty() {
                    self.print(&value.text(self.scope))?;
                }
                // A variable exists until the end of the block that contains the action.
                return Ok(Flow::On);
            }
            Node::If { test, then, otherwise } => {
                let value = self.pipe(test, dot)?;
                let (taken, other) = if value.is_true() { (then, otherwise) } else { (otherwise, then) };
                self.check(other, dot)?;
                self.block(taken, dot)?
            }
            Node::With { value, then, otherwise } => {
                let value = self.pipe(value, dot)?;
                if value.is_true() {
                    self.check(otherwise, dot)?;
                    self.block(then, &value)?
                } else {
                    self.check(then, &value)?;
                    self.block(otherwise, dot)?
                }
            }
            Node::Range { over, each, otherwise } => {
                self.range(over, each, otherwise, dot).map_err(|e| at(e, over))?;
                Flow::On
            }
            Node::Call { name, value: pipe } => {
                let value = self.pipe(pipe, dot)?;
                self.call(name, &value).map_err(|e| at(e, pipe))?;
                Flow::On
            }
            Node::Break => Flow::Break,
            Node::Continue => Flow::Continue,
        };
        self.variables.truncate(known);
        Ok(flow)
    }

    fn print(&mut self, text: &str) -> Evaluated<()> {
        self.spend(text.len())?;
        self.out.push_str(text);
        Ok(())
    }

    fn block(&mut self, nodes: &'a [Node], dot: &Data<'a>) -> Evaluated<Flow> {
        self.levels += 1;
        if self.levels > MOST_LEVELS {
            return Reason::Size.err();
        }
        let known = self.variables.len();
        let flow = self.nodes(nodes, dot);
        self.variables.truncate(known);
        self.levels -= 1;
        flow
    }

    /// Finds errors in a block that sample values do not reach. Its variables and output have no effect.
    fn check(&mut self, nodes: &'a [Node], dot: &Data<'a>) -> Evaluated<()> {
        if !self.scope.is_check() || nodes.is_empty() {
            return Ok(());
        }
        let (variables, printed, levels) = (self.variables.clone(), self.out.len(), self.levels);
        let calls = self.calls.len();
        let result = self.block(nodes, dot);
        self.variables = variables;
        self.calls.truncate(calls);
        self.out.truncate(printed);
        self.levels = levels;
        match result {
            Err(TemplateError { reason: Reason::Value(_), .. }) | Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn call(&mut self, name: &'a str, value: &Data<'a>) -> Evaluated<()> {
        let Some(nodes) = self.template.named.get(name) else {
            return misused(format!("template {name:?} is not defined"));
        };
        // Both branches of a condition are checked, so a recursion would not end.
        if self.scope.is_check() && self.calls.contains(&name) {
            return Ok(());
        }
        self.calls.push(name);
        let variables = std::mem::replace(&mut self.variables, vec![(String::new(), value.clone())]);
        self.block(nodes, value)?;
        self.variables = variables;
        self.calls.pop();
        Ok(())
    }

    fn range(
        &mut self,
        over: &'a Pipe,
        each: &'a [Node],
        otherwise: &'a [Node],
        dot: &Data<'a>,
    ) -> Evaluated<()> {
        let value = self.commands(over, dot)?;
        let keys = sorted_keys(&value);
        let count = self.count(&value)?;
        if count == 0 {
            self.block(otherwise, dot)?;
            return Ok(());
        }
        self.check(otherwise, dot)?;
        let known = self.variables.len();
        for n in 0..count {
            let (key, item) = match keys.get(n) {
                Some((position, key)) => (Value::from(key.as_str()), value.entry_at(*position, key)),
                None => (Value::from(n), value.item(n)),
            };
            // The items of a number are those below it.
            let item = item.unwrap_or_else(|| Data::new(n));
            self.spend(item.size())?;
            match over.variables.as_slice() {
                [] => {}
                [one] => self.set(one, item.clone(), over.declares)?,
                [first, second, ..] => {
                    self.set(first, Data::new(key), over.declares)?;
                    self.set(second, item.clone(), over.declares)?;
                }
            }
            let flow = self.block(each, &item)?;
            self.variables.truncate(known);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(())
    }

    /// Returns the number of items for `range`.
    fn count(&self, of: &Data<'a>) -> Evaluated<usize> {
        match of.value.as_deref() {
            None | Some(Value::Null) => Ok(0),
            Some(Value::List(all)) => Ok(all.len()),
            Some(Value::Object(all)) => Ok(all.len()),
            Some(Value::Whole(n)) => Ok(usize::try_from((*n).max(0)).unwrap_or(usize::MAX)),
            Some(_) => misused(format!("range: {} is not a list", self.scope.shown(of))),
        }
    }

    fn set(&mut self, name: &str, value: Data<'a>, declares: bool) -> Evaluated<()> {
        self.spend(value.size())?;
        if declares {
            self.variables.push((name.to_owned(), value));
            return Ok(());
        }
        match self.variables.iter_mut().rev().find(|(known, _)| known == name) {
            Some((_, old)) => *old = value,
            None => return misused(format!("undefined variable ${name}")),
        }
        Ok(())
    }

    fn pipe(&mut self, pipe: &'a Pipe, dot: &Data<'a>) -> Evaluated<Data<'a>> {
        let value = self.commands(pipe, dot)?;
        for name in &pipe.variables {
            self.set(name, value.clone(), pipe.declares).map_err(|e| at(e, pipe))?;
        }
        Ok(value)
    }

    fn commands(&mut self, pipe: &'a Pipe, dot: &Data<'a>) -> Evaluated<Data<'a>> {
        let mut last = None;
        for command in &pipe.commands {
            last = Some(self.command(command, last, dot).map_err(|e| at(e, pipe))?);
        }
        Ok(last.unwrap_or_else(|| Data::new(Value::Null)))
    }

    fn command(
        &mut self,
        command: &'a Command,
        last: Option<Data<'a>>,
        dot: &Data<'a>,
    ) -> Evaluated<Data<'a>> {
        if let Term::Function(name) = &command.head
            && matches!(name.as_str(), "and" | "or")
        {
            return self.first_that_decides(name == "or", &command.args, last, dot);
        }
        let mut args = command.args.iter().map(|term| self.term(term, dot)).collect::<Evaluated<Vec<_>>>()?;
        args.extend(last);
        if args.is_empty() {
            return self.term(&command.head, dot);
        }
        let value = match &command.head {
            Term::Function(name) => Some(function::call(name, &args, self.scope)?),
            Term::Fields(of, names) => match names.split_last() {
                Some((name, outer)) => {
                    let of = self.fields(of, outer, dot)?;
                    self.scope.method(&of, name, &args)
                }
                None => None,
            },
            _ => None,
        };
        let Some(value) = value else {
            return misused("only functions take arguments: index, len, eq and others");
        };
        self.spend(value.size())?;
        Ok(value)
    }

    /// Evaluates `and` and `or`. Stops at the first value that determines the result.
    fn first_that_decides(
        &mut self,
        wanted: bool,
        terms: &'a [Term],
        last: Option<Data<'a>>,
        dot: &Data<'a>,
    ) -> Evaluated<Data<'a>> {
        let (mut decided, mut latest) = (None, None);
        for term in terms {
            let value = self.term(term, dot)?;
            if decided.is_none() && value.is_true() == wanted {
                if !self.scope.is_check() {
                    return Ok(value);
                }
                decided = Some(value.clone());
            }
            latest = Some(value);
        }
        let missing = || Reason::Use("and, or: a value is missing".into()).into();
        decided.or(last).or(latest).ok_or_else(missing)
    }

    fn fields(&mut self, of: &'a Term, names: &[String], dot: &Data<'a>) -> Evaluated<Data<'a>> {
        let mut value = self.term(of, dot)?;
        for name in names {
            self.spend(1)?;
            value = value.field(name, self.scope)?;
        }
        Ok(value)
    }

    fn term(&mut self, term: &'a Term, dot: &Data<'a>) -> Evaluated<Data<'a>> {
        let value = match term {
            Term::Dot => dot.clone(),
            Term::Literal(value) => Data::new(value.clone()),
            Term::Fields(of, names) => self.fields(of, names, dot)?,
            Term::Pipe(pipe) => self.pipe(pipe, dot)?,
            Term::Function(name) => function::call(name, &[], self.scope)?,
            Term::Variable(name) => match self.variables.iter().rev().find(|(known, _)| known == name) {
                Some((_, value)) => value.clone(),
                None => return misused(format!("undefined variable ${name}")),
            },
        };
        self.spend(value.size())?;
        Ok(value)
    }
}

/// Returns the keys of an object in their order for `range`, with their positions.
fn sorted_keys(of: &Data<'_>) -> Vec<(usize, String)> {
    let Some(Value::Object(all)) = of.value.as_deref() else { return Vec::new() };
    let mut keys: Vec<_> = all.iter().map(|(key, _)| key.clone()).enumerate().collect();
    keys.sort_by(|(_, a), (_, b)| a.cmp(b));
    keys
}

/// Adds the action of a pipeline to an error.
fn at(error: TemplateError, pipe: &Pipe) -> TemplateError {
    match &pipe.place {
        Some(place) => error.at(place),
        None => error,
    }
}
