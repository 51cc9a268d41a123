//! Reflows tables that are wider than the terminal.
//!
//! Line wrapping would separate values from their headings, so each row becomes a paragraph of heading and
//! value pairs. This is the last output step: pipes, files and scripts get the table.

/// `page` with its tables that are wider than `columns` as paragraphs.
pub(crate) fn fit(page: &str, columns: usize) -> String {
    let lines: Vec<_> = page.split_inclusive('\n').collect();
    let (mut rest, mut fitted) = (lines.as_slice(), String::new());
    loop {
        rest = match rest {
            [rule, titles, again, below @ ..]
                if rule.contains("= =") && rule == again && rule.trim_end().len() > columns =>
            {
                let (rows, below) =
                    below.split_at(below.iter().take_while(|it| it.starts_with(' ')).count());
                fitted += &paragraphs(rule, titles, rows, columns);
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

fn paragraphs(rule: &str, titles: &str, lines: &[&str], columns: usize) -> String {
    let (titles, mut rows) = (cells(rule, titles), Vec::<Vec<String>>::new());
    for line in lines.iter().map(|line| cells(rule, line)) {
        match rows
            .last_mut()
            .filter(|_| line.first().is_some_and(String::is_empty))
        {
            // Further lines of its cells.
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
        let known = titles
            .iter()
            .zip(row)
            .filter(|(_, cell)| !cell.trim().is_empty());
        flowed(
            known.map(|(title, cell)| format!("{title}: {}", cell.trim())),
            columns,
        )
    };
    rule + &rows.iter().map(paragraph).collect::<Vec<_>>().join("\n")
}

/// What `line` has below each part of `rule`.
fn cells(rule: &str, line: &str) -> Vec<String> {
    let mut letters = line.chars();
    let cell = |part: &str| {
        letters
            .by_ref()
            .take(part.len() + 1)
            .collect::<String>()
            .trim()
            .to_owned()
    };
    rule.split_whitespace().map(cell).collect()
}

/// `fields` side by side as far as there is room; one that is longer than a line is broken between its words.
fn flowed(fields: impl Iterator<Item = String>, columns: usize) -> String {
    let width = |text: &str| text.chars().count();
    let (mut text, mut line) = (String::new(), String::new());
    for field in fields {
        let is_long = width(&field) + 1 >= columns;
        for (place, part) in field.split(|letter| is_long && letter == ' ').enumerate() {
            let gap = if place == 0 { "   " } else { " " };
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
    use crate::args::Rows;
    use crate::render::Table;

    fn page() -> String {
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
        format!("Above\n{}Below\n", table.render(Rows::All))
    }

    #[test]
    fn a_table_that_has_room_stays() {
        assert_eq!(fit(&page(), 80), page());
    }

    #[test]
    fn one_that_has_none_is_a_paragraph_for_each_row() {
        let expected = "\
Above
=======================================
 Name: a:lan   Drops: 7
 Address: 192.0.2.1/24 2001:db8:1::1/64

 Name: a:wän   Drops: --   Why: its
 link is down, and has been so for long
Below
";
        assert_eq!(fit(&page(), 40), expected);
        assert!(fit(&page(), 0).contains("\n 192.0.2.1/24\n"));
    }
}
