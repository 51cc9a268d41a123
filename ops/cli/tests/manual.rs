//! Checks that the command reference, which `node` generates from the help, documents every table column.

#![expect(clippy::unwrap_used, reason = "a missing file should fail the test")]

use std::path::Path;

#[test]
fn manual_documents_every_table_column() {
    let manual = read_manual();
    let mut columns = 0;
    for page in std::fs::read_dir(crate_dir().join("tests/pages")).unwrap() {
        let path = page.unwrap().path();
        // These columns are the fields of objects, which everyday-tasks.md lists.
        if path.ends_with("shell_objects.txt") {
            continue;
        }
        for title in column_titles(&std::fs::read_to_string(&path).unwrap()) {
            let line = format!("\n  - {title}: ");
            assert!(
                manual.contains(&line),
                "docs/operate/commands.md lacks '{title}' of {path:?}: add it to the command's help"
            );
            columns += 1;
        }
    }
    assert!(
        columns > 50,
        "only {columns} columns were found: has the look of pages changed?"
    );
}

/// Extracts the column headings from `page`: the text between two separator lines, split at runs of two or more spaces.
fn column_titles(page: &str) -> Vec<String> {
    let lines: Vec<_> = page.lines().collect();
    let between = |window: &&[&str]| matches!(window, [above, _, below] if above.contains("= =") && above == below);
    let titles = |window: &[&str]| {
        let [_, titles, _] = window else {
            return Vec::new();
        };
        titles
            .split("  ")
            .map(str::trim)
            .filter(|title| !title.is_empty())
            .map(str::to_owned)
            .collect()
    };
    lines.windows(3).filter(between).flat_map(titles).collect()
}

fn read_manual() -> String {
    std::fs::read_to_string(crate_dir().join("../../docs/operate/commands.md")).unwrap()
}

fn crate_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
