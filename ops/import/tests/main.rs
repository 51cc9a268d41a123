//! The integration tests of `import`, linked as one executable. The fuzz seeds are their fixtures.

#![expect(clippy::unwrap_used, reason = "helpers of a test may fail it")]

mod keepalived;
mod properties;
mod ssr;
mod ssr_routing;

use import::{Import, NoteKind};

fn subjects(import: &Import, kind: NoteKind) -> Vec<&str> {
    import
        .notes
        .iter()
        .filter(|it| it.kind == kind)
        .map(|it| it.subject.as_str())
        .collect()
}

/// Replaces the placeholders with `values`, in order, and validates the result.
fn supply(import: &Import, values: &[&str]) -> config::Valid {
    assert_eq!(
        subjects(import, NoteKind::Supply).len(),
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

/// Asserts that the output has these runs of words.
fn assert_contains(import: &Import, expected: &[&str]) {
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
