//! `[[hook]]` of `node.toml`: programs that run when the node's role changes.

use std::path::PathBuf;
use std::time::Duration;

use types::Name;

use super::file::{SourceFile, Table};
use super::part;
use crate::keyword::Keyword;
use crate::schema::InvalidValue;

const DEFAULT_TIMEOUT_MS: u32 = 10_000;

/// A program that runs after a role change.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Hook {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// Its arguments, which no shell interprets.
    pub arguments: Vec<String>,
    /// The role that it runs for; `None` for both.
    pub role: Option<HookRole>,
    /// The redundancy group that it runs for; `None` for each.
    pub group: Option<Name>,
    /// When it is killed.
    pub timeout: Duration,
    /// The account that it runs as, with a minimal environment; `None` for the node's user and environment.
    pub user: Option<String>,
}

/// A role, as hooks see it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HookRole {
    /// The node has the virtual addresses.
    Active,
    /// Any other state, including a stopping node.
    Standby,
}

impl HookRole {
    /// The name in `node.toml` and in the hook's environment.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Standby => "standby",
        }
    }
}

impl Keyword for HookRole {
    const WORDS: &'static [(&'static str, Self)] = &[
        (Self::Active.as_str(), Self::Active),
        (Self::Standby.as_str(), Self::Standby),
    ];
}

pub(super) fn all(root: &mut Table<'_>, file: &mut SourceFile<'_>) -> Vec<Hook> {
    let tables = root.tables(file, "hook").into_iter();
    tables.filter_map(|table| hook(table, file)).collect()
}

fn hook(mut table: Table<'_>, file: &mut SourceFile<'_>) -> Option<Hook> {
    let command = table.texts(file, "command");
    let role = part::choice(&mut table, file, "role");
    let group = table
        .has("group")
        .then(|| part::name(&mut table, file, "group"))
        .flatten();
    let next_step = "write a number from 100 to 300000";
    let timeout_ms = part::bounded(&mut table, file, ("timeout-ms", 100..=300_000), next_step);
    let user = user(&mut table, file);
    table.finish(file);
    let example = "write command = [\"/path/to/program\", \"argument\"]";
    let Some((program, arguments)) = command.split_first() else {
        let fault = InvalidValue::new("it names no program", example);
        let at = table.locate(()).at;
        file.report(Some(at), &table.path_of("command"), None, fault);
        return None;
    };
    if !program.value.starts_with('/') {
        let fault = InvalidValue::new("it is not an absolute path", example);
        file.report_value(program, fault);
    }
    for word in command.iter().filter(|it| it.value.contains('\0')) {
        let fault = InvalidValue::new("it contains a NUL character", "remove the character");
        file.report(Some(word.at), &word.path, None, fault);
    }
    Some(Hook {
        program: program.value.into(),
        arguments: arguments.iter().map(|it| it.value.to_owned()).collect(),
        role,
        group: group.map(|it| it.value),
        timeout: Duration::from_millis(timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS).into()),
        user,
    })
}

/// Checks only the form of the name. The node looks the account up when the hook runs.
fn user(table: &mut Table<'_>, file: &mut SourceFile<'_>) -> Option<String> {
    let given = table.text(file, "user")?;
    let is_separator = |it: char| it.is_control() || it.is_whitespace() || it == ':';
    if !(1..=255).contains(&given.value.len()) || given.value.contains(is_separator) {
        let next = "write the name of a local account, such as user = \"nobody\"";
        file.report_value(&given, InvalidValue::new("it is not a user name", next));
    }
    Some(given.value.to_owned())
}
