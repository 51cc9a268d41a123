//! The integration tests of `import`, linked as one executable. The fuzz seeds are their fixtures.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod keepalived;
mod pf;
mod pf_features;
mod properties;
mod ssr;
mod ssr_routing;
mod vyos;

use import::{ImportResult, NoteKind};

fn note_subjects(import: &ImportResult, kind: NoteKind) -> Vec<&str> {
    import
        .notes
        .iter()
        .filter(|it| it.kind == kind)
        .map(|it| it.subject.as_str())
        .collect()
}

/// Replaces the placeholders with `values`, in order, and validates the result.
fn fill_placeholders(import: &ImportResult, values: &[&str]) -> config::Valid {
    assert_eq!(
        note_subjects(import, NoteKind::NeedsValue).len(),
        values.len(),
        "{:#?}",
        import.notes
    );
    let mut values = values.iter();
    let lines: Vec<_> = import
        .configuration
        .lines()
        .map(|line| match line.split_once("\"SUPPLY") {
            Some((start, _)) => format!("{start}{}", values.next().unwrap()),
            None => line.to_owned(),
        })
        .collect();
    config::check(&lines.join("\n")).unwrap()
}

/// Asserts that the imported configuration contains each of the `expected` word sequences, ignoring white space.
fn assert_contains(import: &ImportResult, expected: &[&str]) {
    let text = import
        .configuration
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    for words in expected {
        assert!(
            text.contains(words),
            "'{words}' is not in {}",
            import.configuration
        );
    }
}
