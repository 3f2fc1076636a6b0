//! Rules of Traefik's routers, such as ``Host(`a.example`) && PathPrefix(`/api`)``: the names and paths that fit.
//!
//! Reads:   a rule.
//! Writes:  nothing.
//! Never:   leaves out a condition that limits the requests which fit.
//! Start:   [`places`].

use swarm_types::domain::MOST;

use super::guard::is_host_in;

/// Most parentheses within each other.
const DEEPEST: usize = 16;
/// Last characters of a path that nodes take for the beginning of a word, as in `/wp-`.
pub(super) const SIGNS: [char; 4] = ['-', '.', '_', '~'];

/// Name and path that a rule selects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Place {
    /// Host name or wildcard; `*`: any name, because the rule limits it in a way that is not supported.
    pub(super) host: String,
    /// Beginning of the paths; empty: all.
    pub(super) path: String,
    /// True if the rule has a path without a slash at its end, which selects `/apiv2` by `/api`.
    pub(super) ends_within_word: bool,
}

/// Conditions that must all be met.
#[derive(Debug, Clone, Default)]
struct Case {
    host: Option<String>,
    path: Option<String>,
    /// Condition that is not supported.
    unsupported: Option<String>,
}

/// Places that are left out, each with the reason.
type LeftOut = Vec<(Place, String)>;

/// Returns the places that a rule selects, and those that are left out because of a condition, with the reason.
pub(super) fn places(text: &str) -> Result<(Vec<Place>, LeftOut), String> {
    let mut parser = Parser::new(text);
    let cases = parser.any_of()?;
    if !parser.rest.is_empty() {
        return Err(format!("`{}` cannot be read", parser.rest));
    }
    let (mut places, mut left_out) = (Vec::new(), Vec::new());
    for Case { host, path, unsupported } in cases {
        let is_without_host = host.is_none().then(|| "a Host is needed".to_owned());
        let path = path.unwrap_or_default();
        let place = Place {
            host: host.unwrap_or("*".into()),
            path: path.trim_end_matches('/').to_owned(),
            ends_within_word: !path.is_empty() && !path.ends_with('/'),
        };
        match unsupported.or(is_without_host) {
            Some(why) => left_out.push((place, why)),
            None => places.push(place),
        }
    }
    Ok((places, left_out))
}

/// Reader of conditions such as ``Host(`a.example`)``, which constraints have too.
pub(super) struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str) -> Parser<'a> {
        Parser { rest: text.trim(), depth: 0 }
    }

    /// Returns the text that has not been read.
    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    /// Parses conditions with `||` between them.
    fn any_of(&mut self) -> Result<Vec<Case>, String> {
        self.deeper()?;
        let mut cases = self.all_of()?;
        while self.take("||") {
            cases.extend(self.all_of()?);
            limit(&cases)?;
        }
        self.higher();
        Ok(cases)
    }

    /// Parses conditions with `&&` between them.
    fn all_of(&mut self) -> Result<Vec<Case>, String> {
        let mut cases = self.one()?;
        while self.take("&&") {
            let more = self.one()?;
            limit(&cases).and_then(|()| limit(&more))?;
            cases = cases.iter().flat_map(|a| more.iter().filter_map(move |b| both(a, b))).collect();
            limit(&cases)?;
        }
        Ok(cases)
    }

    /// Enters a parenthesis or negation.
    ///
    /// # Errors
    /// Fails if there are too many within each other.
    pub(super) fn deeper(&mut self) -> Result<(), String> {
        self.depth += 1;
        match self.depth <= DEEPEST {
            true => Ok(()),
            false => Err("it is nested too deeply".into()),
        }
    }

    /// Leaves a parenthesis or negation.
    pub(super) fn higher(&mut self) {
        self.depth -= 1;
    }

    /// Parses a name in lower case and its values.
    ///
    /// # Errors
    /// Returns what is wrong.
    pub(super) fn condition(&mut self) -> Result<(String, Vec<String>), String> {
        let end = self.rest.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(self.rest.len());
        let name = self.rest[..end].to_ascii_lowercase();
        self.skip(end);
        if name.is_empty() || !self.take("(") {
            return Err(format!("a condition such as Host(`example.com`) is missing at `{}`", self.rest));
        }
        let mut values = Vec::new();
        while !self.take(")") {
            values.push(self.value()?);
            self.take(",");
        }
        match values.is_empty() {
            true => Err(format!("{name} has no value")),
            false => Ok((name, values)),
        }
    }

    fn one(&mut self) -> Result<Vec<Case>, String> {
        if self.take("!") {
            self.deeper()?;
            self.one()?;
            self.higher();
            return Ok(vec![unsupported("`!` is not supported")]);
        }
        if self.take("(") {
            let cases = self.any_of()?;
            return match self.take(")") {
                true => Ok(cases),
                false => Err("a `)` is missing".into()),
            };
        }
        let (name, values) = self.condition()?;
        Ok(match name.as_str() {
            "host" | "hostheader" => {
                let host = |host: &String| host.trim_end_matches('.').to_ascii_lowercase();
                values.iter().map(|text| Case { host: Some(host(text)), ..Case::default() }).collect()
            }
            "hostregexp" => values.iter().flat_map(|text| pattern(text)).collect(),
            "pathprefix" => values.iter().map(|text| prefix(text)).collect(),
            "path" => {
                let why = "the condition path is not supported";
                let path = |path: &String| path.trim_end_matches('/').to_owned();
                values.iter().map(|text| Case { path: Some(path(text)), ..unsupported(why) }).collect()
            }
            _ => vec![unsupported(&format!("the condition {name} is not supported"))],
        })
    }

    /// Parses a text in backticks or quotes. A shell may have left a backslash before them.
    fn value(&mut self) -> Result<String, String> {
        let text = self.rest.trim_start_matches('\\');
        let quote = text.chars().next().filter(|c| "`\"'".contains(*c));
        let inner = quote.map(|quote| &text[quote.len_utf8()..]);
        let end = quote.zip(inner).and_then(|(quote, inner)| inner.find(quote));
        let (Some(inner), Some(end)) = (inner, end) else {
            return Err("values need backticks, as in Host(`example.com`)".into());
        };
        let value = inner[..end].trim_end_matches('\\').trim().to_owned();
        let consumed = self.rest.len() - inner.len() + end + 1;
        self.skip(consumed);
        Ok(value)
    }

    /// Skips a sign, if it comes next.
    pub(super) fn take(&mut self, sign: &str) -> bool {
        let is_next = self.rest.starts_with(sign);
        if is_next {
            self.skip(sign.len());
        }
        is_next
    }

    fn skip(&mut self, octets: usize) {
        self.rest = self.rest[octets..].trim_start();
    }
}

fn limit(cases: &[Case]) -> Result<(), String> {
    match cases.len() <= MOST {
        true => Ok(()),
        false => Err(format!("it selects more than {MOST} names and paths")),
    }
}

fn prefix(text: &str) -> Case {
    let path = text.trim_end_matches('/');
    // Without its slash it would select more.
    let case = match path != text && path.ends_with(SIGNS) {
        true => unsupported(&format!("a path that ends like {text} is not supported")),
        false => Case::default(),
    };
    Case { path: Some(text.to_owned()), ..case }
}

fn unsupported(why: &str) -> Case {
    Case { unsupported: Some(why.to_owned()), ..Case::default() }
}

/// Returns the conditions of both; none if no request meets them.
fn both(a: &Case, b: &Case) -> Option<Case> {
    let host = match (&a.host, &b.host) {
        (Some(a), Some(b)) if is_host_in(a, b) => Some(a.clone()),
        (Some(a), Some(b)) if is_host_in(b, a) => Some(b.clone()),
        (Some(_), Some(_)) => return None,
        (a, b) => a.clone().or_else(|| b.clone()),
    };
    let path = match (&a.path, &b.path) {
        (Some(a), Some(b)) if a.starts_with(b.as_str()) => Some(a.clone()),
        (Some(a), Some(b)) if b.starts_with(a.as_str()) => Some(b.clone()),
        (Some(_), Some(_)) => return None,
        (a, b) => a.clone().or_else(|| b.clone()),
    };
    Some(Case { host, path, unsupported: a.unsupported.clone().or_else(|| b.unsupported.clone()) })
}

/// Returns the names that a pattern for the first part of a name stands for: `{name:[a-z]+}.example.com` of Traefik 2, or
/// `^(app|www)\.example\.com$` of Traefik 3.
fn pattern(text: &str) -> Vec<Case> {
    let bare = text.trim_start_matches('^').trim_end_matches('$');
    let parts = match bare.strip_prefix('{') {
        Some(named) => named.split_once('}').and_then(|(first, rest)| {
            let first = first.split_once(':').map_or(".+", |(_, pattern)| pattern);
            Some((first, rest.strip_prefix('.')?.to_owned()))
        }),
        None => bare.split_once("\\.").map(|(first, rest)| {
            (first, rest.replace("\\.", "\u{0}").replace('.', "*").replace('\u{0}', "."))
        }),
    };
    let is_plain = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b));
    let Some((first, rest)) = parts.filter(|(_, rest)| !rest.is_empty() && is_plain(rest)) else {
        return vec![unsupported(PATTERNS)];
    };
    let inner = first.strip_prefix('(').and_then(|first| first.strip_suffix(')')).unwrap_or(first);
    let inner = inner.strip_prefix("?:").unwrap_or(inner);
    let case = |part: &str| {
        let host = Some(format!("{part}.{rest}").to_ascii_lowercase());
        Case { host, ..Case::default() }
    };
    let is_label = |part: &str| !part.is_empty() && !part.contains('.') && is_plain(part);
    match inner {
        any if is_any(any) => vec![case("*")],
        // Without parentheses, the rest belongs to the last one only.
        several if (first != inner || !several.contains('|')) && several.split('|').all(is_label) => {
            several.split('|').map(case).collect()
        }
        _ => vec![unsupported(PATTERNS)],
    }
}

const PATTERNS: &str =
    "the only supported patterns are wildcards such as *.example.com and lists such as (app|www)";

/// True if a pattern stands for any first part of a name.
fn is_any(pattern: &str) -> bool {
    let Some(letters) = pattern.strip_suffix(['+', '*']) else { return false };
    let class = letters.strip_prefix('[').and_then(|class| class.strip_suffix(']'));
    matches!(letters, "." | "\\w" | "[^.]" | "[^\\.]")
        || class.is_some_and(|class| {
            !class.starts_with('^')
                && !class.contains(['[', ']'])
                && (class.contains("a-z") || class.contains("\\w"))
        })
}
