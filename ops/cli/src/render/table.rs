//! Formats tables in the style of the SSR CLI, with headings between lines of `=`.

use core::fmt::Write as _;

use crate::args::RowLimit;
use crate::render::{UNKNOWN_CELL, or_unknown};

/// A text table with `N` columns. A cell may have several lines.
pub(crate) struct Table<const N: usize> {
    titles: [&'static str; N],
    rows: Vec<[String; N]>,
}

impl<const N: usize> Table<N> {
    pub(crate) fn with_rows(
        titles: [&'static str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        let rows = rows.into_iter().collect();
        Self { titles, rows }
    }

    /// Formats the table, limited to `rows` rows. A footer reports omitted rows.
    pub(crate) fn render(&self, rows: RowLimit) -> String {
        render_table(&self.titles, &self.rows, rows)
    }
}

/// A table with one row per item, built column by column.
pub(crate) struct TableBuilder<T> {
    items: Vec<T>,
    titles: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl<T: Copy> TableBuilder<T> {
    pub(crate) fn new(items: impl IntoIterator<Item = T>) -> Self {
        let items: Vec<_> = items.into_iter().collect();
        Self {
            titles: Vec::new(),
            rows: vec![Vec::new(); items.len()],
            items,
        }
    }

    pub(crate) fn column<C: ToString>(
        mut self,
        title: &'static str,
        cell: impl Fn(T) -> C,
    ) -> Self {
        self.titles.push(title);
        for (row, item) in self.rows.iter_mut().zip(&self.items) {
            row.push(cell(*item).to_string());
        }
        self
    }

    /// Adds a column that shows `UNKNOWN_CELL` for `None`.
    pub(crate) fn optional_column<C: ToString>(
        self,
        title: &'static str,
        cell: impl Fn(T) -> Option<C>,
    ) -> Self {
        self.column(title, |item| or_unknown(cell(item)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn render(&self, rows: RowLimit) -> String {
        render_table(&self.titles, &self.rows, rows)
    }
}

/// Formats a table whose number of columns is known only at run time.
pub(crate) fn render_table(
    titles: &[&str],
    all: &[impl AsRef<[String]>],
    rows: RowLimit,
) -> String {
    let limit = match rows {
        RowLimit::All => usize::MAX,
        RowLimit::AtMost(count) => usize::try_from(count).unwrap_or(usize::MAX),
    };
    let shown: Vec<&[String]> = all.iter().take(limit).map(AsRef::as_ref).collect();
    let columns = column_layouts(titles, &shown);

    let mut text = String::new();
    let rule: Vec<_> = columns.iter().map(|it| "=".repeat(it.width + 2)).collect();
    push_line(&mut text, &rule.join(" "));
    push_cells(&mut text, &columns, |_, column| (column.title, false));
    push_line(&mut text, &rule.join(" "));
    for row in &shown {
        let height = row.iter().map(|cell| cell.lines().count()).max();
        for line in 0..height.unwrap_or(0).max(1) {
            push_cells(&mut text, &columns, |index, column| {
                let cell = row.get(index).map_or("", String::as_str);
                (cell.lines().nth(line).unwrap_or_default(), column.is_number)
            });
        }
    }
    if shown.len() < all.len() {
        let (shown, all) = (shown.len(), all.len());
        let note = format!("{shown} of {all} rows are shown: use --rows all for the rest");
        push_line(&mut text, &note);
    }
    text
}

fn column_layouts<'a>(titles: &[&'a str], shown: &[&[String]]) -> Vec<ColumnLayout<'a>> {
    let column = |(index, title): (usize, &&'a str)| {
        let cells = || shown.iter().filter_map(|row| row.get(index));
        let widest = cells().flat_map(|cell| cell.lines()).map(char_count).max();
        let is_number = !shown.is_empty() && cells().all(|cell| is_number(cell));
        ColumnLayout {
            title,
            width: widest.unwrap_or(0).max(char_count(title)),
            is_number,
        }
    };
    titles.iter().enumerate().map(column).collect()
}

struct ColumnLayout<'a> {
    title: &'a str,
    width: usize,
    /// Whether the column holds only numbers, and is therefore right-aligned.
    is_number: bool,
}

fn push_cells<'a>(
    text: &mut String,
    columns: &'a [ColumnLayout<'a>],
    cell: impl Fn(usize, &'a ColumnLayout<'a>) -> (&'a str, bool),
) {
    let mut line = String::new();
    for (index, column) in columns.iter().enumerate() {
        let (cell, right_aligned) = cell(index, column);
        let width = column.width;
        let _infallible = if right_aligned {
            write!(line, " {cell:>width$}  ")
        } else {
            write!(line, " {cell:<width$}  ")
        };
    }
    push_line(text, &line);
}

fn push_line(text: &mut String, line: &str) {
    text.push_str(line.trim_end());
    text.push('\n');
}

fn is_number(cell: &str) -> bool {
    cell == UNKNOWN_CELL || (!cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit()))
}

fn char_count(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_table() -> Table<3> {
        let row = |name: &str, count: &str, address: &str| {
            [name.to_owned(), count.to_owned(), address.to_owned()]
        };
        Table::with_rows(
            ["Name", "Count", "Address"],
            [
                row("lan", "1000", "192.0.2.1/24\n2001:db8:1::1/64"),
                row("wan", "--", "198.51.100.1/24"),
                row("spare", "7", ""),
            ],
        )
    }

    #[test]
    fn table_has_ruled_headings_and_right_aligned_numbers() {
        let expected = "\
======= ======= ==================
 Name    Count   Address
======= ======= ==================
 lan      1000   192.0.2.1/24
                 2001:db8:1::1/64
 wan        --   198.51.100.1/24
 spare       7
";
        assert_eq!(sample_table().render(RowLimit::All), expected);
    }

    #[test]
    fn truncated_table_reports_omitted_rows() {
        let text = sample_table().render(RowLimit::AtMost(2));
        assert!(!text.contains("spare"), "{text}");
        assert!(
            text.ends_with("2 of 3 rows are shown: use --rows all for the rest\n"),
            "{text}"
        );
    }

    #[test]
    fn an_empty_table_still_has_its_titles() {
        let text = Table::with_rows(["Session Id"], []).render(RowLimit::All);
        assert_eq!(text, "============\n Session Id\n============\n");
    }
}
