//! Prints a list of objects as a table, as JSON lines, with a template, or only their ids.

use serde::Serialize;
use serde_json::{Value, json};

use super::table;
use super::template::{Reason, Template, TemplateError};

/// The values of a list's objects, by field.
#[derive(Debug)]
pub struct Listing {
    columns: Vec<Column>,
    length: usize,
}

#[derive(Debug)]
struct Column {
    /// Name of the field in JSON and templates.
    field: &'static str,
    /// Empty if only JSON and templates contain the field.
    header: &'static str,
    /// One for each object.
    values: Vec<Value>,
    /// Texts that the table shows instead of the values.
    shown: Option<Vec<String>>,
}

/// Builds a [`Listing`] column by column. Their order is that of the table, and of the keys in JSON.
#[must_use]
pub struct Columns<'a, T> {
    objects: Vec<&'a T>,
    columns: Vec<Column>,
}

impl<'a, T> Columns<'a, T> {
    /// Adds a field, which the table shows under `header` unless that is empty.
    pub fn column<V: Serialize>(
        mut self,
        field: &'static str,
        header: &'static str,
        value: impl Fn(&'a T) -> V,
    ) -> Self {
        let values = self.objects.iter().map(|object| json!(value(object))).collect();
        self.columns.push(Column { field, header, values, shown: None });
        self
    }

    /// Adds a field that only JSON and templates contain.
    pub fn field<V: Serialize>(self, field: &'static str, value: impl Fn(&'a T) -> V) -> Self {
        self.column(field, "", value)
    }

    /// Sets the text that the table shows instead of the value of the previous column.
    pub fn shown_as(mut self, text: impl Fn(&'a T) -> String) -> Self {
        let column = self.columns.last_mut().expect("follows a column");
        column.shown = Some(self.objects.iter().copied().map(text).collect());
        self
    }

    /// Adds columns only if a condition holds.
    pub fn when(self, condition: bool, add: impl FnOnce(Self) -> Self) -> Self {
        if condition { add(self) } else { self }
    }

    pub fn finish(self) -> Listing {
        Listing { columns: self.columns, length: self.objects.len() }
    }

    /// Does the same as [`Listing::print`].
    pub fn print(self, format: &Format) -> Result<(), TemplateError> {
        self.finish().print(format)
    }
}

/// Flags for the output format of lists.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Format {
    /// table, json, a Go template of fields ({{.Name}}), or `table TEMPLATE`
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
    /// Print only IDs
    #[arg(short, long)]
    pub quiet: bool,
}

impl Listing {
    /// Begins a list of these objects.
    pub fn of<'a, T>(objects: impl IntoIterator<Item = &'a T>) -> Columns<'a, T> {
        Columns { objects: objects.into_iter().collect(), columns: Vec::new() }
    }

    pub fn print(&self, format: &Format) -> Result<(), TemplateError> {
        super::text(&self.render(format)?);
        Ok(())
    }

    /// Returns the output. With `quiet`, prints the column `ID`, or the first one if there is none.
    pub fn render(&self, format: &Format) -> Result<String, TemplateError> {
        if format.quiet {
            let ids = self.columns.iter().find(|column| column.field == "ID").unwrap_or(&self.columns[0]);
            return Ok(ids.values.iter().map(|id| format!("{}\n", plain(id))).collect());
        }
        match format.format.as_deref() {
            None | Some("" | "table") => Ok(self.table()),
            Some("json") => Ok(self.objects().map(|object| format!("{object}\n")).collect()),
            Some(text) => match text.strip_prefix("table ") {
                Some(text) => self.template_table(&self.checked(text.trim_start())?),
                None => {
                    let template = self.checked(text)?;
                    let line = |object| template.render(&object, "").map(|line| line + "\n");
                    self.objects().map(line).collect()
                }
            },
        }
    }

    /// Parses a template. Reports unknown fields even if the list is empty.
    fn checked(&self, text: &str) -> Result<Template, TemplateError> {
        let template = Template::parse(text)?;
        if self.length == 0 {
            let fields = self.columns.iter().map(|column| (column.field.to_owned(), "".into()));
            // Other errors depend on the values, which an empty list does not have.
            let result = template.header(&Value::Object(fields.collect()));
            if let Err(unknown @ TemplateError { reason: Reason::Field(..), .. }) = result {
                return Err(unknown);
            }
        }
        Ok(template)
    }

    /// Returns the objects as JSON.
    pub fn objects(&self) -> impl Iterator<Item = Value> {
        (0..self.length).map(|row| {
            let field = |column: &Column| (column.field.to_owned(), column.values[row].clone());
            Value::Object(self.columns.iter().map(field).collect())
        })
    }

    fn table(&self) -> String {
        let columns = || self.columns.iter().filter(|column| !column.header.is_empty());
        let mut rows = vec![columns().map(|column| column.header.to_owned()).collect()];
        for row in 0..self.length {
            let cell = |column: &Column| match &column.shown {
                Some(texts) => texts[row].clone(),
                None => plain(&column.values[row]),
            };
            rows.push(columns().map(cell).collect());
        }
        table::render(&rows)
    }

    fn template_table(&self, template: &Template) -> Result<String, TemplateError> {
        let header = |column: &Column| match column.header {
            "" => column.field.to_uppercase(),
            header => header.to_owned(),
        };
        let headers = self.columns.iter().map(|column| (column.field.to_owned(), header(column).into()));
        let cells = |line: String| line.split('\t').map(String::from).collect::<Vec<_>>();
        let mut rows = vec![cells(template.header(&Value::Object(headers.collect()))?)];
        for object in self.objects() {
            rows.push(cells(template.render(&object, "")?));
        }
        Ok(table::render(&rows))
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn show(format: &str) -> String {
        let listing = Listing::of(&["abc"])
            .column("ID", "ID", |id| id)
            .shown_as(|id| format!("{id} *"))
            .column("Name", "NAME", |_| "web")
            .field("Self", |_| true)
            .when(false, |list| list.field("X", |_| 1))
            .finish();
        let format = Format { format: Some(format.into()), quiet: format == "quiet" };
        listing.render(&format).unwrap_or_else(|e| e.to_string())
    }

    #[test]
    fn formats() {
        let all = ["table", "json", "{{.Name}}/{{.Self}}", "table {{.Name}}\\t{{.Self}}", "quiet", "{{.X}}"];
        let text = all.map(|format| format!("--- {format}\n{}", show(format))).concat();
        expect![[r#"
            --- table
            ID        NAME
            abc *     web
            --- json
            {"ID":"abc","Name":"web","Self":true}
            --- {{.Name}}/{{.Self}}
            web/true
            --- table {{.Name}}\t{{.Self}}
            NAME      SELF
            web       true
            --- quiet
            abc
            --- {{.X}}
            template: `{{.X}}`: unknown field `X`; available fields: ID Name Self"#]]
        .assert_eq(&text);
    }
}
