//! Reflows tables that are wider than the terminal.
//!
//! Line wrapping would separate values from their headings, so each row becomes a paragraph of heading and
//! value pairs. This is the last output step: pipes, files and scripts get the table.

/// Returns `page` with every table wider than `columns` reformatted as one paragraph per row.
pub(crate) fn fit_to_width(page: &str, columns: usize) -> String {
    let lines: Vec<_> = page.split_inclusive('\n').collect();
    let (mut rest, mut fitted) = (lines.as_slice(), String::new());
    loop {
        rest = match rest {
            [rule, titles, again, below @ ..]
                if rule.contains("= =") && rule == again && rule.trim_end().len() > columns =>
            {
                let count = below.iter().take_while(|it| it.starts_with(' ')).count();
                let (rows, below) = below.split_at(count);
                fitted += &rows_as_paragraphs(rule, titles, rows, columns);
                below
            }
            [line, below @ ..] => {
                fitted += line;
                below
            }
            [] => return fitted,
        };
    }
}

fn rows_as_paragraphs(rule: &str, titles: &str, lines: &[&str], columns: usize) -> String {
    let (titles, mut rows) = (split_cells(rule, titles), Vec::<Vec<String>>::new());
    for line in lines.iter().map(|line| split_cells(rule, line)) {
        let continues = line.first().is_some_and(String::is_empty);
        match rows.last_mut().filter(|_| continues) {
            // A continuation line of the previous row's cells.
            Some(row) => row
                .iter_mut()
                .zip(line)
                .for_each(|(cell, more)| cell.extend([" ", &more])),
            None => rows.push(line),
        }
    }
    let rule = "=".repeat(columns.saturating_sub(1)) + "\n";
    if rows.is_empty() {
        return rule + " (none)\n";
    }
    let paragraph = |row: &Vec<String>| {
        let cells = titles.iter().zip(row.iter().map(|cell| cell.trim()));
        let filled = cells.filter(|(_, cell)| !cell.is_empty());
        let fields = filled.map(|(title, cell)| format!("{title}: {cell}"));
        wrap_fields(fields, columns)
    };
    rule + &rows.iter().map(paragraph).collect::<Vec<_>>().join("\n")
}

/// Splits a table `line` into cells, at the column widths of the separator line `rule`.
fn split_cells(rule: &str, line: &str) -> Vec<String> {
    let mut letters = line.chars();
    let cell = |part: &str| {
        let cell: String = letters.by_ref().take(part.len() + 1).collect();
        cell.trim().to_owned()
    };
    rule.split_whitespace().map(cell).collect()
}

/// Joins `fields` and wraps them at `columns`. A field longer than a line is split between words.
fn wrap_fields(fields: impl Iterator<Item = String>, columns: usize) -> String {
    let width = |text: &str| text.chars().count();
    let (mut text, mut line) = (String::new(), String::new());
    for field in fields {
        let is_long = width(&field) + 1 >= columns;
        for (index, part) in field.split(|c| is_long && c == ' ').enumerate() {
            let gap = if index == 0 { "   " } else { " " };
            if width(&line) + gap.len() + width(part) >= columns && !line.is_empty() {
                text.extend([std::mem::take(&mut line).as_str(), "\n"]);
            }
            line.extend([if line.is_empty() { " " } else { gap }, part]);
        }
    }
    text + &line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::RowLimit;
    use crate::render::Table;

    fn sample_page() -> String {
        let rows = [
            ["a:lan", "7", "192.0.2.1/24\n2001:db8:1::1/64", ""],
            [
                "a:wän",
                "--",
                "",
                "its link is down, and has been so for long",
            ],
        ];
        let table = Table::with_rows(
            ["Name", "Drops", "Address", "Why"],
            rows.map(|row| row.map(str::to_owned)),
        );
        format!("Above\n{}Below\n", table.render(RowLimit::All))
    }

    #[test]
    fn table_that_fits_the_terminal_is_unchanged() {
        assert_eq!(fit_to_width(&sample_page(), 80), sample_page());
    }

    #[test]
    fn too_wide_table_becomes_one_paragraph_per_row() {
        let expected = "\
Above
=======================================
 Name: a:lan   Drops: 7
 Address: 192.0.2.1/24 2001:db8:1::1/64

 Name: a:wän   Drops: --   Why: its
 link is down, and has been so for long
Below
";
        assert_eq!(fit_to_width(&sample_page(), 40), expected);
        assert!(fit_to_width(&sample_page(), 0).contains("\n 192.0.2.1/24\n"));
    }
}
