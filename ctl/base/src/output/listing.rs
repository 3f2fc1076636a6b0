//! Prints a list of objects as a table, as JSON lines, with a template, or only their ids.

use serde_json::{Map, Value};

use super::table;
use super::template::{Reason, Template, TemplateError};

/// A field of the objects.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    /// Name of the field in JSON and templates.
    pub field: &'static str,
    /// Header of the column. Empty if only JSON and templates contain the field.
    pub header: &'static str,
}

/// The objects. Each row has a value for each column.
#[derive(Debug)]
pub struct Listing {
    pub columns: &'static [Column],
    pub rows: Vec<Row>,
}

/// The values of one object.
#[derive(Debug, Default)]
pub struct Row {
    pub values: Vec<Value>,
    /// Column index and text that the table shows instead of the column's value.
    pub shown: Option<(usize, String)>,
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
    /// Returns the output. With `quiet`, prints the column `ID`, or the first one if there is none.
    pub fn render(&self, format: &Format) -> Result<String, TemplateError> {
        if format.quiet {
            let id = self.columns.iter().position(|column| column.field == "ID").unwrap_or(0);
            return Ok(self.rows.iter().map(|row| format!("{}\n", plain(&row.values[id]))).collect());
        }
        match format.format.as_deref() {
            None | Some("" | "table") => Ok(self.table()),
            Some("json") => Ok(self.rows.iter().map(|row| format!("{}\n", self.object(row))).collect()),
            Some(text) => match text.strip_prefix("table ") {
                Some(text) => self.template_table(&self.checked(text.trim_start())?),
                None => {
                    let template = self.checked(text)?;
                    let line = |row| template.render(&self.object(row), "").map(|line| line + "\n");
                    self.rows.iter().map(line).collect()
                }
            },
        }
    }

    /// Parses a template. Reports unknown fields even if the list is empty.
    fn checked(&self, text: &str) -> Result<Template, TemplateError> {
        let template = Template::parse(text)?;
        if self.rows.is_empty() {
            let fields = self.columns.iter().map(|column| (column.field.to_owned(), "".into()));
            // Other errors depend on the values, which an empty list does not have.
            let result = template.header(&Value::Object(fields.collect()));
            if let Err(unknown @ TemplateError { reason: Reason::Field(..), .. }) = result {
                return Err(unknown);
            }
        }
        Ok(template)
    }

    fn object(&self, row: &Row) -> Value {
        let fields = self.columns.iter().map(|column| column.field.to_owned());
        Value::Object(fields.zip(row.values.iter().cloned()).collect::<Map<_, _>>())
    }

    fn table(&self) -> String {
        let shown: Vec<usize> =
            (0..self.columns.len()).filter(|i| !self.columns[*i].header.is_empty()).collect();
        let mut rows = vec![shown.iter().map(|i| self.columns[*i].header.to_owned()).collect::<Vec<_>>()];
        for row in &self.rows {
            let cell = |i: &usize| match &row.shown {
                Some((at, text)) if at == i => text.clone(),
                _ => plain(&row.values[*i]),
            };
            rows.push(shown.iter().map(cell).collect());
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
        for row in &self.rows {
            rows.push(cells(template.render(&self.object(row), "")?));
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
    use serde_json::json;

    use super::*;

    const COLUMNS: &[Column] = &[
        Column { field: "ID", header: "ID" },
        Column { field: "Name", header: "NAME" },
        Column { field: "Self", header: "" },
    ];

    fn show(format: &str) -> String {
        let row =
            Row { values: vec![json!("abc"), json!("web"), json!(true)], shown: Some((0, "abc *".into())) };
        let listing = Listing { columns: COLUMNS, rows: vec![row] };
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
