//! `[[hook]]` of `node.toml`: programs that run when the node's role changes.

use std::path::PathBuf;
use std::time::Duration;

use types::Name;

use super::file::{SourceFile, Table};
use super::part;
use crate::keyword::Keyword;
use crate::schema::InvalidValue;

const DEFAULT_HOOK_TIMEOUT_MS: u32 = 10_000;

/// A program that runs after the node's role in a redundancy group changes.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Hook {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// The program's arguments, which no shell interprets.
    pub arguments: Vec<String>,
    /// The new role for which the hook runs; `None` for both roles.
    pub trigger_role: Option<HookRole>,
    /// The redundancy group for which the hook runs; `None` for all groups.
    pub group: Option<Name>,
    /// How long the program may run before it is killed.
    pub timeout: Duration,
    /// The account under which the program runs, with a minimal environment; `None` for the node's user and
    /// environment.
    pub user: Option<String>,
}

/// The node's role in a redundancy group, as reported to hooks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HookRole {
    /// The node is active and serves the virtual addresses.
    Active,
    /// The node is in any state other than active, including shutting down.
    Standby,
}

impl HookRole {
    /// The role's name in `node.toml` and in the hook's environment.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Standby => "standby",
        }
    }
}

impl Keyword for HookRole {
    const WORDS: &[(&str, Self)] = &[
        (Self::Active.as_str(), Self::Active),
        (Self::Standby.as_str(), Self::Standby),
    ];
}

pub(super) fn read_hook(mut table: Table<'_>, file: &mut SourceFile<'_>) -> Option<Hook> {
    let command = table.read_strings(file, "command");
    let trigger_role = part::read_keyword(&mut table, file, "role");
    let has_group = table.has("group");
    let group = has_group.then(|| part::read_name(&mut table, file, "group"));
    let next_step = "write a number from 100 to 300000";
    let timeout_ms =
        part::read_bounded_u32(&mut table, file, ("timeout-ms", 100..=300_000), next_step);
    let user = read_hook_user(&mut table, file);
    table.report_unknown_keys(file);
    let example = "write command = [\"/path/to/program\", \"argument\"]";
    let Some((program, arguments)) = command.split_first() else {
        let fault = InvalidValue::new("it names no program", example);
        let at = table.at_table_position(()).at;
        file.report(Some(at), &table.path_of("command"), None, fault);
        return None;
    };
    if !program.value.starts_with('/') {
        file.report_invalid_value(program, "it is not an absolute path", example);
    }
    for word in command.iter().filter(|it| it.value.contains('\0')) {
        let fault = InvalidValue::new("it contains a NUL character", "remove the character");
        file.report(Some(word.at), &word.path, None, fault);
    }
    Some(Hook {
        program: program.value.into(),
        arguments: arguments.iter().map(|it| it.value.to_owned()).collect(),
        trigger_role,
        group: group.flatten().map(|it| it.value),
        timeout: Duration::from_millis(timeout_ms.unwrap_or(DEFAULT_HOOK_TIMEOUT_MS).into()),
        user,
    })
}

/// Reads a hook's `user` key, and checks only the syntax of the name. The node looks the account up when the hook runs.
fn read_hook_user(table: &mut Table<'_>, file: &mut SourceFile<'_>) -> Option<String> {
    let given = table.read_string(file, "user")?;
    let is_separator = |it: char| it.is_control() || it.is_whitespace() || it == ':';
    if !(1..=255).contains(&given.value.len()) || given.value.contains(is_separator) {
        let next = "write the name of a local account, such as user = \"nobody\"";
        file.report_invalid_value(&given, "it is not a user name", next);
    }
    Some(given.value.to_owned())
}
