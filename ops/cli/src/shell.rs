//! Interactive shell: `tandem show` and `tandem request` without option dashes, and a configuration editor.
//!
//! ```text
//! terminal ─┐                 ┌─ words ─► command ─► the same code as from any other shell ─┐
//! script  ──┴─ line ─► Shell ─┤                                                             ├─► pipes ─► page
//!                             └─ words ─► edit ─► the draft ─► commit ─────────────────────┘
//! ```
//! The candidate configuration is private to this process, so other users cannot see it or commit it by accident.

mod command;
mod complete;
mod draft;
mod edit;
mod line;
mod objects;
mod parse;
mod secret;
mod terminal;

pub(crate) use secret::read_hidden_line as ask_password;

pub use command::shell_commands;
pub use parse::add_option_dashes;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use config::edit::{Path, PathError};
use proto::ops::ShowVersionRequest;
use types::access::Credentials;

use crate::args::DEFAULT_SOCKET;
use crate::client::{self, Client};
use crate::failure::Failure;
use crate::show::{CliOutput, CommandResult, print_output};
use draft::ConfigDraft;
use line::ShellLine;
pub(crate) use terminal::RawModeGuard;

/// Exit status for a line that is not a valid command.
const EXIT_USAGE: u8 = 2;

/// The text after the options in `tandem shell --help`.
pub const SHELL_EXAMPLES: &str = "Commands are read from the arguments or standard input. A script stops at the first error, with that line's exit status.
At a terminal, Tab completes, and a trailing ? lists the possible completions.

Examples:
  tandem
  tandem shell 'show sessions service web rows 10 | grep tcp'
  tandem shell 'config authority tenant guest' 'commit comment \"guest network\"'
  tandem shell --echo < change.txt";

/// `tandem shell`, or `tandem` alone.
#[derive(Args, Clone, Debug)]
pub struct ShellArgs {
    /// API socket of the node (`api-socket` in node.toml).
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Log in as this router user. Prompts for the password.
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Echo each script line after its prompt.
    #[arg(long)]
    pub echo: bool,
}

/// State of one shell session.
#[derive(Debug)]
pub struct Shell {
    socket: PathBuf,
    /// The identity shown in the prompt: `user@node.router`.
    identity: String,
    /// The candidate configuration, fetched on first use.
    draft: Option<ConfigDraft>,
    /// The stack of entered configuration blocks, innermost last. Empty outside configuration mode.
    block_stack: Vec<Path>,
    /// The last commit of the candidate that needed confirmation. `confirm` names it, and so confirms no later one.
    timed_revision: Option<u64>,
    is_interactive: bool,
    should_exit: bool,
}

/// Why a shell line failed.
#[derive(Debug)]
enum LineError {
    InvalidWord(PathError),
    Failure(Failure),
}

impl From<PathError> for LineError {
    fn from(error: PathError) -> Self {
        Self::InvalidWord(error)
    }
}

impl From<Failure> for LineError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

/// The result of executing one shell line.
type LineResult = Result<CommandResult, LineError>;

/// A successful result that prints `text`.
#[expect(
    clippy::unnecessary_wraps,
    reason = "the tail expression of fallible functions"
)]
fn success_message(text: impl Into<String>) -> LineResult {
    Ok(CliOutput::from(text.into()).into())
}

fn command_error(why: impl std::fmt::Display) -> LineError {
    Failure::command(why).into()
}

/// Runs `lines` or, if there are none, the commands on standard input, and returns the exit status.
pub async fn run_shell(args: ShellArgs, lines: Vec<String>) -> ExitCode {
    let run = async {
        if let Some(user) = &args.user {
            client::set_login_credentials(user.clone(), secret::read_hidden_line("Password: ")?);
        }
        let mut shell = Shell::open(args.socket).await?;
        if !lines.is_empty() {
            shell.run_script(lines.into_iter().map(Ok), args.echo).await
        } else if io::stdin().is_terminal() && io::stdout().is_terminal() {
            terminal::run_interactive(&mut shell).await.map(|()| 0)
        } else {
            // Lock standard input for one line at a time, because a command may read a password from it.
            let input = std::iter::from_fn(|| io::stdin().lines().next());
            shell.run_script(input, args.echo).await
        }
    };
    run.await
        .map_or_else(|failure: Failure| failure.report(false), ExitCode::from)
}

impl Shell {
    /// Opens a shell session with the node at `socket`. Fails if the node does not reply or rejects the credentials.
    pub async fn open(socket: PathBuf) -> Result<Self, Failure> {
        let client = Client::connect(&socket, None).await?;
        let node = client.call(ShowVersionRequest {}).await?;
        let user = match client::current_credentials() {
            Credentials::Password(user, _) => user,
            Credentials::Key(_) => "key".to_owned(),
            Credentials::None => std::env::var("USER").unwrap_or_else(|_| "admin".to_owned()),
        };
        let identity = format!("{user}@{}.{}", node.node, node.router);
        Ok(Self {
            socket,
            identity,
            draft: None,
            block_stack: Vec::new(),
            timed_revision: None,
            is_interactive: false,
            should_exit: false,
        })
    }

    /// The prompt, such as `*admin@a.west (tenant[name=lan])# `. The star marks uncommitted changes, and the
    /// parentheses show the current block.
    pub fn prompt(&self) -> String {
        let star = if self.is_modified() { "*" } else { "" };
        let block = self.block_stack.last().map(|path| {
            let step = path.steps().last().into_iter();
            let keys = step.flat_map(|step| step.branch.keys.iter().zip(&step.keys));
            let keys: String = keys
                .flat_map(|(key, value)| ["[", key.name, "=", value, "]"])
                .collect();
            format!(" ({}{keys})", path.branch().name)
        });
        format!("{star}{}{}# ", self.identity, block.unwrap_or_default())
    }

    /// Executes the line `text` once and returns its output. An invalid line changes nothing.
    pub async fn execute(&mut self, text: &str) -> CommandResult {
        let line = match ShellLine::parse(text) {
            Ok(line) => line,
            Err((column, reason)) => return usage_error_at(text, column, &reason),
        };
        let outcome = if line.wants_help {
            Ok(self.help(&line).await.into())
        } else {
            Box::pin(self.dispatch(&line)).await
        };
        match outcome.and_then(|done| line.apply_pipes(done)) {
            Ok(done) => done,
            Err(LineError::InvalidWord(error)) => {
                usage_error_at(text, line.column_of_word(error.token_index), &error.reason)
            }
            Err(LineError::Failure(failure)) => {
                let mut page = CliOutput::stderr(format!("error: {failure}\n"));
                if line.wants_json() {
                    page.out = format!("{}\n", failure.to_json());
                }
                page.with_exit(failure.exit_status())
            }
        }
    }

    async fn run_script(
        &mut self,
        lines: impl Iterator<Item = io::Result<String>>,
        echo: bool,
    ) -> Result<u8, Failure> {
        for line in lines {
            let line = config::text_file::decode(&line?).into_owned();
            if echo {
                let shown = if config::secrets::may_contain_secret(&line) {
                    "(line hidden: it may contain a secret)"
                } else {
                    line.trim()
                };
                print_output(&format!("{}{shown}\n", self.prompt()).into())?;
            }
            let done = self.execute(&line).await;
            print_output(&done.output)?;
            if done.exit != 0 || self.should_exit {
                return Ok(done.exit);
            }
            let parsed = ShellLine::parse(&line).unwrap_or_default();
            if let Some(pause) = parsed.repeat_interval() {
                terminal::repeat_line(self, &line, pause).await?;
            }
        }
        if self.is_modified() {
            eprintln!("warning: the candidate was changed and not committed");
        }
        Ok(0)
    }

    fn is_modified(&self) -> bool {
        self.draft.as_ref().is_some_and(ConfigDraft::is_modified)
    }

    fn current_path(&self) -> Path {
        self.block_stack.last().cloned().unwrap_or_default()
    }
}

/// Formats a usage error that repeats the line up to the word at `column`, with a caret. A line that may contain a
/// secret is not repeated.
fn usage_error_at(text: &str, column: usize, reason: &str) -> CommandResult {
    let marked = if config::secrets::may_contain_secret(text) {
        String::new()
    } else {
        // A misspelt keyword may be that of a secret.
        let after = text.char_indices().skip(column).find(|it| it.1 == ' ');
        let text = after.and_then(|it| text.get(..it.0)).unwrap_or(text);
        format!("  {text}\n  {:>1$}\n", "^", column.min(4_096))
    };
    CliOutput::stderr(format!("{marked}error: {reason}\n")).with_exit(EXIT_USAGE)
}
