//! Formats tables like Docker: at least three blanks between columns, which are at least ten characters wide.

const GAP: usize = 3;
const LEAST: usize = 10;

/// Returns the rows as aligned text, without blanks at the ends of lines. Control characters in cells are escaped.
pub fn render(rows: &[Vec<String>]) -> String {
    let escape = |row: &Vec<String>| row.iter().map(|cell| super::one_line(cell)).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(escape).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell: &String| cell.chars().count() + GAP).max().unwrap_or(0).max(LEAST)
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut out = String::new();
    for row in &rows {
        // `format!` panics at widths above 65535.
        let pad = |(cell, width): (&String, &usize)| cell.clone() + &" ".repeat(width - cell.chars().count());
        let cells = row.iter().zip(&widths).map(pad);
        out.push_str(cells.collect::<String>().trim_end());
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    #[test]
    fn columns_line_up() {
        let rows = [["ID", "NAME", "X"], ["abcdefghijkl", "wäb", "1"], ["", "b", ""]];
        let rows: Vec<Vec<String>> =
            rows.iter().map(|r| r.iter().map(ToString::to_string).collect()).collect();
        expect![[r#"
            ID             NAME      X
            abcdefghijkl   wäb       1
                           b
        "#]]
        .assert_eq(&super::render(&rows));
    }

    #[test]
    fn no_cell_reverses_the_rest_of_its_row() {
        let table = super::render(&[vec!["a\u{202e}b\u{2067}".to_owned(), "next".to_owned()]]);
        assert!(table.starts_with("a\\u{202e}b\\u{2067} "), "{table}");
    }

    #[test]
    fn no_cell_adds_a_line_or_reaches_the_terminal_raw() {
        let cell = |c: char| vec![format!("a{c}b"), "next".to_owned()];
        let rows: Vec<_> = ('\0'..='\u{a0}').map(cell).collect();
        let table = super::render(&rows);
        assert_eq!(table.chars().filter(|c| c.is_control()).count(), rows.len());
        assert!(table.contains("a\\nb ") && table.contains("a\\u{1b}b "), "{table}");
    }

    #[test]
    fn a_cell_may_have_any_length() {
        let long = "x".repeat(70_000);
        assert_eq!(super::render(&[vec![long.clone(), "y".into()]]), format!("{long}   y\n"));
    }
}
