//! The shell's commands, in the one table that reads, completes and explains them. Words become that table's options where
//! they are named like one: `show sessions rows 5` is `show sessions --rows 5`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use config::edit::Misread;
use types::stat::Family;

use super::line::Line;
use super::{Mistake, Outcome, Shell, cannot, said};
use crate::args::{
    CommitOptions, ConfigureCommand, RequestCommand, RequestOptions, ShowCommand, StatsRequest,
};
use crate::configure::{Committed, configure};
use crate::request::request;
use crate::show::show_each;

/// Words that a path of the configuration follows.
#[derive(clap::Args, Debug)]
pub(super) struct Words {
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
pub(super) enum Verb {
    /// Look at the router; in the configuration, at the block that you are in.
    #[command(subcommand)]
    Show(ShowCommand),
    /// Tell a node to do something.
    #[command(subcommand)]
    Request(RequestCommand),
    /// Count from 0.
    #[command(subcommand)]
    Clear(Clear),
    /// Enter the configuration, or set one value: config authority tenant guest.
    #[command(alias = "configure")]
    Config(Words),
    /// Take a value or a block out of the candidate: delete tenant guest.
    Delete(Words),
    /// Copy an entry of a list: clone service web web2.
    Clone(Words),
    /// Give an entry another place in its list: move service web first|last|before NAME|after NAME.
    Move(Words),
    /// Have both nodes check the candidate, and say what it would disturb: validate.
    Validate(CommitOptions),
    /// Make the candidate the running configuration: commit confirmed 5 comment "new provider".
    Commit(CommitOptions),
    /// Keep a configuration that was committed with confirmed: confirm.
    Confirm(RequestOptions),
    /// Commit again what ran so many commits ago: rollback 1.
    Rollback {
        /// As 'show config history' counts them.
        #[arg(value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        back: u32,
        #[command(flatten)]
        how: CommitOptions,
    },
    /// The lines that make one configuration of another: compare, compare config running candidate, compare 4 7.
    Compare {
        /// Two of running, candidate and revisions.
        #[arg(value_name = "OLD NEW")]
        words: Vec<String>,
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Bring what others have committed into the candidate: update.
    Update {
        /// Whose change counts where both have changed the same.
        #[arg(value_parser = ["mine", "theirs"])]
        winner: Option<String>,
    },
    /// Give up all that was not committed: restore config running.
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
    /// Make a file the candidate: import config site.conf.
    Import {
        #[arg(value_parser = ["config"])]
        config: String,
        /// JSON if it ends in .json.
        file: PathBuf,
    },
    /// Ask for a user's password, and put its hash into the candidate: set password ann.
    Set {
        #[arg(value_parser = ["password"])]
        what: String,
        /// Whose.
        user: String,
    },
    /// Make an API key, show it once, and put its hash into the candidate: create api-key backup.
    Create {
        #[arg(value_parser = ["api-key"])]
        what: String,
        /// What to call it.
        name: String,
    },
    /// Not supported: no configuration is generated, so there is none to override.
    OverrideGenerated,
    /// Say which block you are in: where.
    Where,
    /// Go to the block around this one: up.
    Up,
    /// Leave the configuration; the candidate stays: top.
    Top,
    /// Go back to where you were, or leave the shell: exit.
    Exit,
    /// Leave the shell: quit, or quit force with changes that are not committed.
    Quit {
        /// Although the candidate is lost by that.
        #[arg(long)]
        force: bool,
    },
    /// These lines: help.
    Help,
}

#[derive(Debug, Subcommand)]
pub(super) enum Clear {
    /// Your own counters in show stats: clear stats.
    Stats(RequestOptions),
}

/// Words, read as far as the table's commands and options go.
pub(super) struct Reading<'a> {
    /// The innermost command that they name.
    pub(super) command: &'a Command,
    /// The option whose value has to come next.
    pub(super) awaits: Option<&'a Arg>,
    /// Its words that are no options.
    pub(super) operands: Vec<String>,
    /// One for each word, as the table reads it.
    arguments: Vec<String>,
}

impl<'a> Reading<'a> {
    pub(super) fn of(table: &'a Command, words: &[String]) -> Self {
        let mut it = Self {
            command: table,
            awaits: None,
            operands: Vec::new(),
            arguments: Vec::new(),
        };
        for word in words {
            let mut argument = word.clone();
            let option = it
                .command
                .get_arguments()
                .find(|arg| arg.get_long() == Some(word.trim_start_matches("--")));
            let inner = it.inner(word);
            if it.awaits.take().is_some() {
                // A value is what it is.
            } else if let Some(option) = option.filter(|_| {
                !it.is_operand(word) && inner.is_none_or(|inner| inner.get_name() != word)
            }) {
                argument = format!("--{}", word.trim_start_matches("--"));
                it.awaits = option.get_action().takes_values().then_some(option);
            } else if let Some(inner) = inner {
                (it.command, argument) = (inner, inner.get_name().to_owned());
            } else {
                it.operands.push(word.clone());
            }
            it.arguments.push(argument);
        }
        it
    }

    /// The command in this one that `word` names, or is the beginning of alone.
    fn inner(&self, word: &str) -> Option<&'a Command> {
        let mut begun = self
            .command
            .get_subcommands()
            .filter(|it| it.get_name().starts_with(word) && it.get_name() != "help");
        let only = begun
            .next()
            .filter(|_| begun.next().is_none() && !word.is_empty());
        self.command
            .find_subcommand(word)
            .or(only)
            .filter(|_| self.operands.is_empty())
    }

    /// Whether `word` goes on with the operands although an option has its name, as `node` may.
    fn is_operand(&self, word: &str) -> bool {
        if self.command.get_name() != "stats" {
            let next = self.command.get_positionals().nth(self.operands.len());
            return next.is_some_and(|arg| {
                arg.get_possible_values()
                    .iter()
                    .any(|value| value.get_name() == word)
            });
        }
        let path = format!("{}/{word}", self.operands.join("/"));
        let last = self.operands.last().map_or("", String::as_str);
        let is_value = self.operands.len() > 1
            && Family::ALL
                .iter()
                .any(|it| it.table().labels.contains(&last));
        is_value || Family::ALL.iter().any(|it| it.table().path == path)
    }

    /// Whether `word` may be the next operand, as far as there is a list of them.
    fn takes(&self, word: &str) -> bool {
        let several = self
            .command
            .get_positionals()
            .last()
            .filter(|it| matches!(it.get_action(), ArgAction::Append));
        let values = self
            .command
            .get_positionals()
            .nth(self.operands.len())
            .or(several)
            .map(Arg::get_possible_values);
        values.is_some_and(|values| {
            values.is_empty() || values.iter().any(|value| value.get_name() == word)
        })
    }

    fn has(&self, option: &str) -> bool {
        let is_known = self
            .command
            .get_arguments()
            .any(|arg| arg.get_long() == option.strip_prefix("--"));
        !is_known || self.arguments.iter().any(|argument| argument == option)
    }

    /// The word that `table` does not take, and why.
    fn misread(&self, table: &Command, words: &[String], error: &clap::Error) -> Misread {
        let unknown = |reading: &Reading<'_>, index| {
            let known: Vec<_> = reading.offers().into_iter().map(|(word, _)| word).collect();
            Misread::unknown(words, index, known.iter().map(String::as_str))
        };
        let stranger = words.iter().enumerate().find_map(|(index, word)| {
            let [before, with] = [index, index + 1]
                .map(|end| Reading::of(table, words.get(..end).unwrap_or_default()));
            (with.operands.len() > before.operands.len() && !before.takes(word))
                .then(|| unknown(&before, index))
        });
        let is_missing = [
            ErrorKind::MissingSubcommand,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ]
        .contains(&error.kind());
        if let Some(misread) = stranger.or_else(|| is_missing.then(|| unknown(self, words.len()))) {
            return misread;
        }
        let kinds = [ContextKind::InvalidValue, ContextKind::InvalidArg];
        let blamed = kinds
            .into_iter()
            .find_map(|kind| Some(error.get(kind)?.to_string()));
        let word = self
            .arguments
            .iter()
            .rposition(|it| Some(it) == blamed.as_ref())
            .unwrap_or(words.len());
        let text = error.render().to_string();
        let reason = text
            .split("\n\n")
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ");
        Misread {
            word,
            reason: reason
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
                .replace("--", ""),
        }
    }

    /// What the table says may follow, each with its help.
    pub(super) fn offers(&self) -> Vec<(String, String)> {
        let help = |text: Option<&clap::builder::StyledStr>| {
            text.map(ToString::to_string).unwrap_or_default()
        };
        let values = |arg: &Arg| {
            let values = arg.get_possible_values().into_iter();
            let values: Vec<_> = values
                .map(|it| {
                    (
                        it.get_name().to_owned(),
                        help(it.get_help().or(arg.get_help())),
                    )
                })
                .collect();
            let name = arg
                .get_value_names()
                .and_then(<[_]>::first)
                .map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string);
            if values.is_empty() {
                vec![(format!("<{name}>"), help(arg.get_help()))]
            } else {
                values
            }
        };
        if let Some(option) = self.awaits {
            return values(option);
        }
        let inner = self
            .command
            .get_subcommands()
            .filter(|_| self.operands.is_empty());
        let inner = inner.map(|it| (it.get_name().to_owned(), help(it.get_about())));
        let operand = self
            .command
            .get_positionals()
            .nth(self.operands.len())
            .into_iter()
            .flat_map(values);
        let options = self
            .command
            .get_arguments()
            .filter_map(|arg| Some((arg.get_long()?.to_owned(), help(arg.get_help()))));
        inner
            .chain(operand)
            .chain(options.filter(|(name, _)| !["socket", "json", "help"].contains(&name.as_str())))
            .collect()
    }
}

impl Shell {
    /// Does what the words of `line` say.
    pub(super) async fn follow(&mut self, line: &Line) -> Outcome {
        if line.words.is_empty() {
            return said("");
        }
        if let Some(outcome) = self.follow_path(line).await {
            return outcome;
        }
        match self.verb(line)? {
            Ok(verb) => Box::pin(self.obey(verb, line)).await,
            Err(help) => said(help),
        }
    }

    /// The command, or the help that was asked for.
    fn verb(&self, line: &Line) -> Result<Result<Verb, String>, Mistake> {
        let table = Verb::command();
        let reading = Reading::of(&table, &line.words);
        if reading.command.get_name().is_empty() {
            let items = self
                .context
                .last()
                .into_iter()
                .flat_map(|path| path.branch().words());
            let mut known: Vec<&str> = items.collect();
            known.extend(table.get_subcommands().map(Command::get_name));
            return Err(Misread::unknown(&line.words, 0, known).into());
        }
        let mut arguments: Vec<OsString> = reading.arguments.iter().map(Into::into).collect();
        let implied = [
            ("--socket", Some(self.socket.clone().into()), true),
            ("--json", None, line.wants_json()),
            ("--rows", Some("all".into()), line.needs_all_rows()),
        ];
        for (option, value, is_meant) in implied {
            if is_meant && !reading.has(option) && reading.awaits.is_none() {
                arguments.extend([option.into()].into_iter().chain(value));
            }
        }
        match table
            .clone()
            .try_get_matches_from(arguments)
            .and_then(|matches| Verb::from_arg_matches(&matches))
        {
            Ok(verb) => Ok(Ok(verb)),
            Err(help) if help.kind() == ErrorKind::DisplayHelp => {
                Ok(Err(help.render().to_string()))
            }
            Err(error) => Err(reading.misread(&table, &line.words, &error).into()),
        }
    }

    #[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
    async fn obey(&mut self, verb: Verb, line: &Line) -> Outcome {
        match verb {
            Verb::Show(command) => Ok(show_each(&command)
                .await
                .map(|(page, exit)| Committed { exit, page })?),
            Verb::Request(command) => Ok(request(&command).await?.into()),
            Verb::Clear(Clear::Stats(options)) => Ok(request(&RequestCommand::Stats(
                StatsRequest::Clear(options),
            ))
            .await?
            .into()),
            Verb::Config(_) => {
                self.enter(config::edit::Path::default(), &line.words, 1)
                    .await
            }
            Verb::Delete(_) => self.delete(&line.words).await,
            Verb::Clone(_) => self.copy(&line.words).await,
            Verb::Move(_) => self.shift(&line.words).await,
            Verb::Validate(how) => {
                self.commit(CommitOptions {
                    dry_run: true,
                    ..how
                })
                .await
            }
            Verb::Commit(how) => self.commit(how).await,
            Verb::Confirm(options) => Ok(configure(&ConfigureCommand::Confirm(options)).await?),
            Verb::Rollback { back, how } => {
                Ok(configure(&ConfigureCommand::Rollback { back, how }).await?)
            }
            Verb::Compare { words, options } => self.compare(&words, options).await,
            Verb::Update { winner } => self.update(winner.as_deref()).await,
            Verb::Restore { .. } => {
                (self.draft, self.context) = (None, Vec::new());
                said("The candidate is the running configuration again.\n")
            }
            Verb::Export { which, file, .. } => self.export(&which, &file).await,
            Verb::Import { file, .. } => self.import(&file).await,
            Verb::Set { user, .. } => self.set_password(user).await,
            Verb::Create { name, .. } => self.create_key(name).await,
            Verb::OverrideGenerated => Err(cannot(
                "not supported: no configuration is generated, so there is none to override",
            )),
            Verb::Where => said(self.context.last().map_or_else(
                || "not in the configuration\n".to_owned(),
                |it| format!("{it}\n"),
            )),
            Verb::Up => self.up(),
            Verb::Top => {
                self.context.clear();
                said("")
            }
            Verb::Exit if self.context.pop().is_some() => said(""),
            Verb::Exit | Verb::Quit { force: false } if self.is_modified() => Err(cannot(
                "the candidate is not committed: 'commit' it, or lose it with 'quit force'",
            )),
            Verb::Exit | Verb::Quit { .. } => {
                self.is_over = true;
                said("")
            }
            Verb::Help => Ok(self.help(&Line::default()).await.into()),
        }
    }
}
