//! Generates the command reference of the manual from the help, and checks that the committed page is current.

use std::path::Path;

use clap::builder::StyledStr;
use clap::{Arg, ArgAction, Args as _, Command, CommandFactory as _};

use crate::args::Arguments;

/// Ends the written head of the page.
const MARKER: &str = "\
<!-- The rest of this page is generated from the help. To change it, change the clap declarations and run
     `TANDEM_UPDATE_MANUAL=1 cargo test --workspace --bin tandem command_reference`. -->
";

#[test]
fn command_reference_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operate/commands.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (head, found) = page.split_once(MARKER).unwrap();
    let reference = reference();
    if std::env::var_os("TANDEM_UPDATE_MANUAL").is_some() {
        std::fs::write(&path, [head, MARKER, &reference].concat()).unwrap();
    } else {
        assert!(
            found == reference,
            "commands.md is outdated: regenerate it with TANDEM_UPDATE_MANUAL=1"
        );
    }
}

fn reference() -> String {
    let show = argument_rows(&built(cli::ShowOptions::augment_args(Command::new(""))));
    let request = argument_rows(&built(cli::RequestOptions::augment_args(Command::new(""))));
    let common = [&show[..], &request[..]].concat();
    let tandem = built(Arguments::command());
    let mut blocks = vec![
        "## Options of `show` commands".to_owned(),
        argument_table(&show),
        "## Options of requests and commits".to_owned(),
        argument_table(&request),
        "## All commands".to_owned(),
        subcommand_table("tandem", &tandem),
    ];
    for command in visible_subcommands(&tandem) {
        add_sections("tandem", command, &common, &mut blocks);
    }
    blocks.extend(["## Commands of the shell".to_owned(), shell_table()]);
    blocks.retain(|block| !block.is_empty());
    format!("\n{}\n", blocks.join("\n\n"))
}

fn built(command: Command) -> Command {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    command
}

/// The subcommands that the page describes. Those of `lab` are tools for developers.
fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let subcommands = command.get_subcommands();
    subcommands.filter(|it| !it.is_hide_set() && command.get_name() != "lab")
}

/// Appends the sections of `command` and its subcommands to `blocks`. The `common` options are only named.
fn add_sections(parent: &str, command: &Command, common: &[ArgumentRow], blocks: &mut Vec<String>) {
    let name = format!("{parent} {}", command.get_name());
    let level = if parent == "tandem" { "##" } else { "###" };
    let about = text(command.get_long_about().or(command.get_about()));
    let (summary, details) = about.split_once("\n\n").unwrap_or((&about, ""));
    blocks.extend([format!("{level} `{name}`"), sentence(summary)]);
    let aliases = command.get_visible_aliases();
    blocks.extend(aliases.map(|alias| format!("Alias: `{parent} {alias}`.")));
    if command.get_name() == "lab" {
        return;
    }
    if !command.is_subcommand_required_set() {
        blocks.push(format!("```\n{}\n```", usage(command)));
    }
    let rows = argument_rows(command).into_iter();
    let (shared, own): (Vec<_>, Vec<_>) = rows.partition(|row| common.contains(row));
    blocks.push(argument_table(&own));
    if !shared.is_empty() {
        let terms: Vec<_> = shared.into_iter().map(|row| row.term).collect();
        blocks.push(format!("Common options: {}.", terms.join(", ")));
    }
    blocks.extend([link_pages(details), subcommand_table(&name, command)]);
    blocks.extend(text(command.get_after_help()).split("\n\n").map(note));
    for subcommand in visible_subcommands(command) {
        add_sections(&name, subcommand, common, blocks);
    }
}

/// One paragraph of the text after the options. Examples and exit statuses are aligned by spaces, and stay so.
fn note(paragraph: &str) -> String {
    if paragraph.contains("  ") {
        format!("```\n{paragraph}\n```")
    } else {
        paragraph.to_owned()
    }
}

fn subcommand_table(name: &str, command: &Command) -> String {
    let rows = visible_subcommands(command).map(|it| {
        let anchor = format!("{name} {}", it.get_name()).replace(' ', "-");
        (format!("[`{}`](#{anchor})", it.get_name()), it)
    });
    command_table(rows)
}

fn shell_table() -> String {
    let shell = built(cli::shell_commands());
    command_table(visible_subcommands(&shell).map(|it| (format!("`{}`", usage(it)), it)))
}

fn command_table<'a>(commands: impl Iterator<Item = (String, &'a Command)>) -> String {
    let rows = commands.map(|(term, it)| table_row(&term, &sentence(&text(it.get_about()))));
    table("| Command | Purpose |\n| --- | --- |\n", rows)
}

#[derive(Clone, PartialEq)]
struct ArgumentRow {
    term: String,
    meaning: String,
}

fn argument_rows(command: &Command) -> Vec<ArgumentRow> {
    let is_listed = |arg: &&Arg| {
        let action = arg.get_action();
        !arg.is_hide_set() && !matches!(action, ArgAction::Help | ArgAction::Version)
    };
    let row = |arg: &Arg| {
        let short = arg.get_short().map(|it| format!("-{it}, "));
        ArgumentRow {
            term: format!("`{}{arg}`", short.unwrap_or_default()),
            meaning: meaning(arg),
        }
    };
    command.get_arguments().filter(is_listed).map(row).collect()
}

fn meaning(arg: &Arg) -> String {
    let mut parts = vec![sentence(&text(arg.get_long_help().or(arg.get_help())))];
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        if !values.is_empty() && !arg.is_hide_possible_values_set() {
            let names = values.iter().map(|value| match value.get_help() {
                Some(help) => format!("`{}` ({help})", value.get_name()),
                None => format!("`{}`", value.get_name()),
            });
            parts.push(format!("Values: {}.", names.collect::<Vec<_>>().join(", ")));
        }
        if !arg.is_hide_default_value_set() {
            let defaults = arg.get_default_values().iter();
            parts.extend(defaults.map(|it| format!("Default: `{}`.", it.display())));
        }
    }
    let aliases = arg.get_visible_aliases().into_iter().flatten();
    parts.extend(aliases.map(|it| format!("Alias: `--{it}`.")));
    let variable = arg.get_env();
    parts.extend(variable.map(|it| format!("Also set by `{}`.", it.display())));
    parts.join(" ")
}

fn argument_table(rows: &[ArgumentRow]) -> String {
    let rows = rows.iter().map(|row| table_row(&row.term, &row.meaning));
    table("| Argument | Meaning |\n| --- | --- |\n", rows)
}

/// A Markdown table, or nothing if it has no rows.
fn table(header: &str, rows: impl Iterator<Item = String>) -> String {
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return String::new();
    }
    format!("{header}{}", rows.join("\n"))
}

fn table_row(term: &str, meaning: &str) -> String {
    let cell = |text: &str| text.replace('|', "\\|").replace('\n', " ");
    format!("| {} | {} |", cell(term), cell(meaning))
}

fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    let lines = usage.trim_start_matches("Usage:").lines();
    lines.map(str::trim).collect::<Vec<_>>().join("\n")
}

/// Turns the file names of manual pages, such as `health.md`, into links.
fn link_pages(text: &str) -> String {
    let link = |word: &str| {
        let name = word.trim_matches(|c: char| !c.is_alphanumeric());
        match name.strip_suffix(".md") {
            Some(_) => word.replace(name, &format!("[{name}]({name})")),
            None => word.to_owned(),
        }
    };
    text.split_inclusive([' ', '\n']).map(link).collect()
}

fn text(help: Option<&StyledStr>) -> String {
    help.map_or_default(ToString::to_string)
}

/// Restores the full stop that clap removes from a summary.
fn sentence(summary: &str) -> String {
    format!("{}.", summary.trim_end_matches('.'))
}
