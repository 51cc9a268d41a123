//! Checks that the manual documents every command, option and table column.

#![expect(clippy::unwrap_used, reason = "a missing file should fail the test")]

use std::path::Path;

use clap::{CommandFactory, Parser};
use cli::{RequestCommand, ShowCommand};

#[derive(Parser)]
struct ShowCommandLine {
    #[command(subcommand)]
    _show: ShowCommand,
}

#[derive(Parser)]
struct RequestCommandLine {
    #[command(subcommand)]
    _request: RequestCommand,
}

#[test]
fn manual_documents_every_request_command_and_its_options() {
    let manual = read_manual();
    let line = RequestCommandLine::command();
    let requests = line.get_subcommands().flat_map(|group| {
        group
            .get_subcommands()
            .map(move |request| (group.get_name().to_owned(), request))
    });
    for (group, request) in requests {
        let section = format!("\n## `tandem request {group} {}`\n", request.get_name());
        assert!(
            manual.contains(&section),
            "docs/operate/commands.md lacks{section}"
        );
        for option in request.get_arguments().filter_map(clap::Arg::get_long) {
            let option = format!("`--{option}");
            assert!(manual.contains(&option), "the manual lacks {option}");
        }
    }
}

#[test]
fn manual_has_a_section_for_every_show_command() {
    let manual = read_manual();
    for command in ShowCommandLine::command().get_subcommands() {
        let section = format!("\n## `tandem show {}`\n", command.get_name());
        assert!(
            manual.contains(&section),
            "docs/operate/commands.md lacks{section}"
        );
    }
}

#[test]
fn manual_documents_every_table_column() {
    let manual = read_manual();
    let mut columns = 0;
    for page in std::fs::read_dir(crate_dir().join("tests/pages")).unwrap() {
        let path = page.unwrap().path();
        for title in column_titles(&std::fs::read_to_string(&path).unwrap()) {
            let line = format!("\n| {title} | ");
            assert!(
                manual.contains(&line),
                "docs/operate/commands.md lacks '{title}' of {path:?}"
            );
            columns += 1;
        }
    }
    assert!(
        columns > 50,
        "only {columns} columns were found: has the look of pages changed?"
    );
}

#[test]
fn manual_documents_every_show_option() {
    let manual = read_manual();
    for command in ShowCommandLine::command().get_subcommands() {
        for option in command.get_arguments().filter_map(clap::Arg::get_long) {
            let option = format!("`--{option}");
            assert!(
                manual.contains(&option),
                "docs/operate/commands.md lacks {option}"
            );
        }
    }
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
