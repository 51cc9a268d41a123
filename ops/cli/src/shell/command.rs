//! Defines and dispatches shell commands. One clap table drives parsing, completion and help.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use config::edit::{Path, PathError};

use super::line::ShellLine;
use super::objects::ObjectArgs;
use super::parse::ParsedLine;
use super::{LineError, LineResult, Shell, command_error, success_message};
use crate::args::{ClearCommand, CommitOptions, ConfigureCommand, RequestCommand, RequestOptions};
use crate::configure::configure;
use crate::diagnostics::{OutputMode, diagnose};
use crate::flows::{delete_sessions, trace};
use crate::peer::change_peer;
use crate::request::request;
use crate::show::{ShowCommand, show_with_exit_status};
use crate::tunnel::change_user;

/// A configuration path argument.
#[derive(clap::Args, Debug)]
pub(super) struct ConfigPathArgs {
    #[arg(value_name = "PATH", allow_hyphen_values = true)]
    words: Vec<String>,
}

#[derive(Debug, Parser)]
#[command(
    name = "",
    no_binary_name = true,
    disable_help_subcommand = true,
    infer_subcommands = true
)]
pub(super) enum ShellCommand {
    /// Show router state or, in configuration mode, the current block.
    #[command(subcommand)]
    Show(ShowCommand),
    /// Run an operation on a node.
    #[command(subcommand)]
    Request(RequestCommand),
    /// Reset counters or protocol state.
    #[command(subcommand)]
    Clear(ShellClearCommand),
    #[command(flatten)]
    Diagnostic(crate::args::DiagnosticCommand),
    /// Connect sites through a hub, with a commit of its own.
    #[command(subcommand)]
    Peer(crate::args::PeerCommand),
    /// Add or remove a VPN user, with a commit of its own.
    #[command(subcommand)]
    Tunnel(crate::tunnel::TunnelCommand),
    /// Add an object to the candidate: add port-forward web public-port 443 server 192.0.2.10.
    Add(ObjectArgs),
    /// Change fields of an object in the candidate: edit network guest vlan 31.
    Edit(ObjectArgs),
    /// Remove an object from the candidate, with all that exists only for it: remove network guest.
    Remove(ObjectArgs),
    /// List the objects of one kind, or the fields of one: list network, list network guest.
    List(ObjectArgs),
    /// Enter configuration mode, or set one value: config authority tenant guest.
    #[command(alias = "configure")]
    Config(ConfigPathArgs),
    /// Delete a value or block from the candidate: delete tenant guest.
    Delete(ConfigPathArgs),
    /// Copy a list entry: clone service web web2.
    Clone(ConfigPathArgs),
    /// Reorder a list entry: move service web first|last|before NAME|after NAME.
    Move(ConfigPathArgs),
    /// Validate the candidate on both nodes and show its impact: validate.
    Validate(CommitOptions),
    /// Show what happens to a flow: trace 192.0.2.100 203.0.113.10 port 443 candidate.
    Trace(crate::args::TraceArgs),
    /// Make the candidate the running configuration: commit confirmed 5 comment "new provider".
    Commit(CommitOptions),
    /// Confirm a commit to cancel its automatic rollback: confirm.
    Confirm {
        /// Revision to confirm. Defaults to the last timed commit of this shell, or else to your own.
        revision: Option<u64>,
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Roll back a number of commits: rollback 1.
    Rollback {
        /// Number of commits to go back, as listed by 'show config history'.
        #[arg(value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        back: u32,
        #[command(flatten)]
        how: CommitOptions,
    },
    /// Show the differences between two configurations: compare, compare config running candidate, compare 4
    /// 7.
    Compare {
        /// Any two of running, candidate or a revision number.
        #[arg(value_name = "OLD NEW")]
        words: Vec<String>,
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Merge later commits into the candidate: update.
    Update {
        /// Side that wins in a conflict.
        #[arg(value_parser = ["mine", "theirs"])]
        winner: Option<String>,
    },
    /// Discard uncommitted changes: restore config running.
    #[command(alias = "discard")]
    Restore {
        #[arg(value_parser = ["config", "running"])]
        words: Vec<String>,
    },
    /// Write a configuration into a file, without secrets: export config candidate site.conf.
    Export {
        #[arg(value_parser = ["config"])]
        config: String,
        #[arg(value_parser = ["running", "candidate"])]
        which: String,
        /// JSON if it ends in .json.
        file: PathBuf,
    },
    /// Replace the candidate with a file: import config site.conf.
    Import {
        #[arg(value_parser = ["config"])]
        config: String,
        /// JSON if it ends in .json.
        file: PathBuf,
    },
    /// Set values in the candidate: set firewall rule 10 source 192.0.2.50 action drop, or set password ann.
    Set(ConfigPathArgs),
    /// Create an API key, show it once and store its hash in the candidate: create api-key backup.
    Create {
        #[arg(value_parser = ["api-key"])]
        what: String,
        /// Key name.
        name: String,
    },
    /// Copy generated configuration into the candidate for editing: override-generated authority router hub.
    OverrideGenerated(ConfigPathArgs),
    /// Show the current configuration path: where.
    Where,
    /// Go to the parent block: up.
    Up,
    /// Leave configuration mode and keep the candidate: top.
    Top,
    /// Return to the previous block, or leave the shell: exit.
    Exit,
    /// Leave the shell: quit, or quit force to discard uncommitted changes.
    Quit {
        /// Discard uncommitted changes.
        #[arg(long)]
        force: bool,
    },
    /// List the commands: help.
    Help,
}

#[derive(Debug, Subcommand)]
pub(super) enum ShellClearCommand {
    /// Delete sessions on both nodes, like delete sessions: clear sessions service web.
    Sessions(crate::args::DeleteSessionsArgs),
    #[command(flatten)]
    Request(ClearCommand),
}

/// The declaration of the shell's commands, from which the manual lists them.
pub fn shell_commands() -> Command {
    ShellCommand::command()
}

impl Shell {
    /// Executes `line` as a configuration path or as a command.
    pub(super) async fn dispatch(&mut self, line: &ShellLine) -> LineResult {
        if line.words.is_empty() {
            return success_message("");
        }
        if let Some(outcome) = self.execute_if_config_path(line).await {
            return outcome;
        }
        match self.parse_command(line)? {
            Ok(verb) => Box::pin(self.run_command(verb, line)).await,
            Err(help) => success_message(help),
        }
    }

    /// Whether `line` is a capture that prints while it runs, and that handles Ctrl-C itself.
    pub(super) fn is_live_capture(&self, line: &ShellLine) -> bool {
        let is_capture =
            |word: &String| word.len() > 1 && "capture".starts_with(&word.to_ascii_lowercase());
        self.is_interactive && !line.has_pipes() && line.words.first().is_some_and(is_capture)
    }

    /// Parses `line` as a command. The inner `Err` is the help text, if the line requests help.
    fn parse_command(&self, line: &ShellLine) -> Result<Result<ShellCommand, String>, LineError> {
        let table = ShellCommand::command();
        let mut words = line.words.clone();
        // In configuration mode, `delete sessions` removes a router's block of that name.
        if let [verb, object, ..] = words.as_mut_slice()
            && self.block_stack.is_empty()
            && verb.eq_ignore_ascii_case("delete")
            && object.eq_ignore_ascii_case("sessions")
        {
            "clear".clone_into(verb);
        }
        let parsed = ParsedLine::parse(&table, &words);
        if parsed.command.get_name().is_empty() {
            let block = self.block_stack.last().into_iter();
            let mut known: Vec<&str> = block.flat_map(|it| it.branch().keywords()).collect();
            known.extend(table.get_subcommands().map(Command::get_name));
            return Err(PathError::unknown_keyword(&line.words, 0, known).into());
        }
        let mut arguments: Vec<OsString> = parsed.clap_arguments.iter().map(Into::into).collect();
        let implied = [
            ("--socket", Some(self.socket.clone().into()), true),
            ("--json", None, line.wants_json()),
            ("--rows", Some("all".into()), line.needs_all_rows()),
        ];
        for (option, value, applies) in implied {
            if applies
                && !parsed.is_option_given_or_unknown(option)
                && parsed.option_awaiting_value.is_none()
            {
                arguments.extend([option.into()].into_iter().chain(value));
            }
        }
        let matches = table.clone().try_get_matches_from(arguments);
        match matches.and_then(|matches| ShellCommand::from_arg_matches(&matches)) {
            Ok(verb) => Ok(Ok(verb)),
            Err(help) if help.kind() == ErrorKind::DisplayHelp => {
                Ok(Err(help.render().to_string()))
            }
            Err(error) => Err(parsed.locate_error(&table, &words, &error).into()),
        }
    }

    #[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
    async fn run_command(&mut self, verb: ShellCommand, line: &ShellLine) -> LineResult {
        // These commands make commits of their own, which a later `confirm` may mean.
        if matches!(
            verb,
            ShellCommand::Rollback { .. } | ShellCommand::Peer(_) | ShellCommand::Tunnel(_)
        ) && line.words.iter().any(|it| {
            it.trim_start_matches("--")
                .eq_ignore_ascii_case("confirmed")
        }) {
            self.timed_revision = None;
        }
        match verb {
            ShellCommand::Show(command) => Ok(show_with_exit_status(&command).await?),
            ShellCommand::Request(command) => Ok(request(&command).await?.into()),
            ShellCommand::Clear(ShellClearCommand::Request(command)) => {
                Ok(request(&command.into()).await?.into())
            }
            ShellCommand::Diagnostic(command) => {
                let output = if self.is_live_capture(line) {
                    OutputMode::Interactive
                } else {
                    OutputMode::Buffered
                };
                Ok(diagnose(&command, output).await?)
            }
            ShellCommand::Tunnel(command) => Ok(Box::pin(change_user(&command)).await?),
            ShellCommand::Peer(command) => Ok(Box::pin(change_peer(&command)).await?),
            ShellCommand::Add(_) => self.change_object("add", &line.words).await,
            ShellCommand::Edit(_) => self.change_object("edit", &line.words).await,
            ShellCommand::Remove(_) => self.change_object("delete", &line.words).await,
            ShellCommand::List(_) => self.list_objects(&line.words, line.wants_json()).await,
            ShellCommand::Config(_) => self.enter_or_set(Path::default(), &line.words, 1).await,
            ShellCommand::Delete(_) => self.delete(&line.words).await,
            ShellCommand::Clone(_) => self.clone_entry(&line.words).await,
            ShellCommand::Move(_) => self.move_entry(&line.words).await,
            ShellCommand::Validate(mut how) => {
                how.dry_run = true;
                self.commit(how).await
            }
            ShellCommand::Trace(args) if args.candidate => {
                let draft = config::render(&self.draft().await?.candidate);
                Ok(trace(&args, Some(draft)).await?.into())
            }
            ShellCommand::Trace(args) => Ok(trace(&args, None).await?.into()),
            ShellCommand::Clear(ShellClearCommand::Sessions(args)) => {
                Ok(delete_sessions(&args).await?)
            }
            ShellCommand::Commit(how) => self.commit(how).await,
            ShellCommand::Confirm { revision, options } => {
                let revision = revision.or(self.timed_revision);
                let done = configure(&ConfigureCommand::Confirm { revision, options }).await?;
                self.timed_revision = None;
                Ok(done)
            }
            ShellCommand::Rollback { back, how } => {
                Ok(configure(&ConfigureCommand::Rollback { back, how }).await?)
            }
            ShellCommand::Compare { words, options } => self.compare(&words, options).await,
            ShellCommand::Update { winner } => self.rebase_draft(winner.as_deref()).await,
            ShellCommand::Restore { .. } => {
                (self.draft, self.block_stack) = (None, Vec::new());
                success_message("The candidate was reset to the running configuration.\n")
            }
            ShellCommand::Export { which, file, .. } => self.export(&which, &file).await,
            ShellCommand::Import { file, .. } => self.import(&file).await,
            ShellCommand::Set(_) => self.set(&line.words).await,
            ShellCommand::Create { name, .. } => self.create_api_key(name).await,
            ShellCommand::OverrideGenerated(_) => {
                self.copy_generated_to_candidate(&line.words).await
            }
            ShellCommand::Where => success_message(self.block_stack.last().map_or_else(
                || "not in configuration mode\n".to_owned(),
                |it| format!("{it}\n"),
            )),
            ShellCommand::Up => self.go_to_parent(),
            ShellCommand::Top => {
                self.block_stack.clear();
                success_message("")
            }
            ShellCommand::Exit if self.block_stack.pop().is_some() => success_message(""),
            ShellCommand::Exit | ShellCommand::Quit { force: false } if self.is_modified() => {
                Err(command_error(
                    "the candidate is not committed: 'commit' it, or discard it with 'quit force'",
                ))
            }
            ShellCommand::Exit | ShellCommand::Quit { .. } => {
                self.should_exit = true;
                success_message("")
            }
            ShellCommand::Help => Ok(self.help(&ShellLine::default()).await.into()),
        }
    }
}
