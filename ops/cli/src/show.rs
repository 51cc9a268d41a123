//! `tandem show`: queries a node once or repeatedly and prints text or JSON.

mod combined;
mod command;
mod requests;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use proto::call::Call;
use proto::ops::ShowHaRequest;

use crate::client::Client;
use crate::failure::{EXIT_SOME_NODES_UNREACHABLE, Failure};
use crate::render::{escape_controls, fit_to_width};
use crate::stopwatch::Stopwatch;
use crate::view::{ReplyWithFormatter, View, ViewOptions, metric_catalog, reply_heading};
pub use command::ShowCommand;

/// ANSI sequence that moves the cursor home and clears the screen, so that repeated output is redrawn in place.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// The text that a command prints on standard output and standard error.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CliOutput {
    /// The text for standard output.
    pub out: String,
    /// The text for standard error: warnings, errors, and the header and footer of output that must remain loadable.
    pub err: String,
}

impl From<String> for CliOutput {
    fn from(out: String) -> Self {
        let err = String::new();
        Self { out, err }
    }
}

/// Output and exit status of a command.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CommandResult {
    /// The process's exit status.
    pub exit: u8,
    /// The text for standard output and standard error.
    pub output: CliOutput,
}

impl From<CliOutput> for CommandResult {
    fn from(output: CliOutput) -> Self {
        Self { exit: 0, output }
    }
}

impl CliOutput {
    pub(crate) const fn stderr(err: String) -> Self {
        let out = String::new();
        Self { out, err }
    }

    pub(crate) const fn with_exit(self, exit: u8) -> CommandResult {
        CommandResult { exit, output: self }
    }

    /// Formats a complete `reply`, as JSON or as text with a heading.
    pub(crate) fn from_reply(reply: &impl View, json: bool) -> Result<Self, Failure> {
        Ok(Self::from(if json {
            serde_json::to_string(reply)? + "\n"
        } else {
            reply_heading(reply.stamp()) + "\n" + &reply.render_body(ViewOptions::ALL_ROWS)
        }))
    }
}

pub(crate) const ALL_NODES: &str = "all";

/// Runs `tandem show …`, prints the result and returns the exit status.
pub async fn run_show(command: ShowCommand) -> ExitCode {
    let json = command.options().json;
    if let Some(seconds) = command.options().watch {
        let pause = Duration::from_secs(u64::from(seconds));
        return exit_status(watch_query(&command, pause).await, json);
    }
    print_result(show_with_exit_status(&command).await, json)
}

pub(crate) fn print_result(
    done: Result<impl Into<CommandResult>, Failure>,
    json: bool,
) -> ExitCode {
    let done = done.map(Into::<CommandResult>::into);
    let exit = done.and_then(|done| print_output(&done.output).map(|()| done.exit));
    exit.map_or_else(|failure| failure.report(json), ExitCode::from)
}

/// Converts a command's result to its exit status, and prints the error if there is one.
pub(crate) fn exit_status(done: Result<(), Failure>, json: bool) -> ExitCode {
    done.map_or_else(|failure| failure.report(json), |()| ExitCode::SUCCESS)
}

/// Runs the `show` query once and returns its output.
pub async fn show(command: &ShowCommand) -> Result<CliOutput, Failure> {
    show_with_exit_status(command).await.map(|done| done.output)
}

/// Runs the `show` query once, and returns its output and exit status, which is `EXIT_SOME_NODES_UNREACHABLE` if the peer does not
/// reply to `--node all`.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other view is of one node"
)]
pub(crate) async fn show_with_exit_status(command: &ShowCommand) -> Result<CommandResult, Failure> {
    let options = command.options();
    let is_about_both = match command {
        ShowCommand::Stats(args) if args.words.is_empty() => {
            return Ok(CliOutput::from(metric_catalog(options.json)).into());
        }
        // This node stores the peer's metric history too, which matters most when the peer is down.
        ShowCommand::Stats(args) => args.since.is_some(),
        _ => false,
    };
    let node = options.node.as_deref().filter(|_| !is_about_both);
    if node != Some(ALL_NODES) {
        return Ok(show_for_node(command, node).await?.into());
    }
    let (mut output, mut exit) = (show_for_node(command, None).await?, 0);
    let client = Client::connect(&options.socket, None).await?;
    if let Some(peer) = client.call(ShowHaRequest {}).await?.peer {
        match show_for_node(command, Some(&peer.name)).await {
            Ok(other) => {
                output
                    .out
                    .extend([if options.json { "" } else { "\n" }, &other.out]);
                output.err += &other.err;
            }
            Err(failure) => {
                let error = format!("tandem: no reply from node {}: {failure}\n", peer.name);
                output.err += &error;
                exit = EXIT_SOME_NODES_UNREACHABLE;
            }
        }
    }
    Ok(CommandResult { exit, output })
}

async fn show_for_node(command: &ShowCommand, node: Option<&str>) -> Result<CliOutput, Failure> {
    let query = ShowQuery {
        command,
        stopwatch: Stopwatch::start(),
        client: Client::connect(&command.options().socket, node).await?,
    };
    command.run(&query).await
}

struct ShowQuery<'a> {
    command: &'a ShowCommand,
    stopwatch: Stopwatch,
    client: Client<'a>,
}

impl ShowQuery<'_> {
    /// Sends `request` to the node, and formats the reply with its default view.
    async fn show(&self, request: impl Call<Reply: View>) -> Result<CliOutput, Failure> {
        self.format(&self.client.call(request).await?)
    }

    /// Sends `request` to the node, and formats the reply with `view`.
    async fn render<C: Call>(
        &self,
        request: C,
        view: fn(&C::Reply, ViewOptions) -> String,
    ) -> Result<CliOutput, Failure> {
        self.format(&ReplyWithFormatter(self.client.call(request).await?, view))
    }

    fn format<V: View>(&self, reply: &V) -> Result<CliOutput, Failure> {
        self.format_with_appendix(reply, "")
    }

    /// Formats `reply`. The text form has `appendix` after its body.
    fn format_with_appendix<V: View>(
        &self,
        reply: &V,
        appendix: &str,
    ) -> Result<CliOutput, Failure> {
        let command = self.command;
        if command.options().json {
            return CliOutput::from_reply(reply, true);
        }
        let view_options = ViewOptions {
            rows: command.options().rows,
            detailed: matches!(command, ShowCommand::Drops(args) if args.all)
                || matches!(command, ShowCommand::Vrrp(args) if args.detail.is_some()),
        };
        let top = reply_heading(reply.stamp());
        let body = reply.render_body(view_options) + appendix;
        let seconds = self.stopwatch.elapsed().as_secs_f64();
        let end = format!("Completed in {seconds:.2} seconds\n");
        Ok(if V::IS_BODY_LOADABLE_CONFIG {
            CliOutput {
                out: body,
                err: top + &reply.stderr_notes() + &end,
            }
        } else {
            format!("{top}\n{body}{end}").into()
        })
    }
}

/// Repeats the query until interrupted. Errors are printed and the query is retried, because nodes go down and return
/// during a watched failover.
async fn watch_query(command: &ShowCommand, pause: Duration) -> Result<(), Failure> {
    let clears = !command.options().json && io::stdout().is_terminal();
    loop {
        match show(command).await {
            Ok(page) => {
                if clears {
                    clear_screen()?;
                }
                print_output(&page)?;
            }
            Err(failure) => failure.print(command.options().json),
        }
        tokio::time::sleep(pause).await;
    }
}

/// Clears the terminal when the next page is printed.
pub(crate) fn clear_screen() -> io::Result<()> {
    io::stdout().write_all(CLEAR_SCREEN.as_bytes())
}

pub(crate) fn print_output(page: &CliOutput) -> Result<(), Failure> {
    let (text, error_text) = (escape_controls(&page.out), escape_controls(&page.err));
    let mut out = io::stdout().lock();
    let screen = out.is_terminal().then(crossterm::terminal::size);
    let columns = screen.and_then(Result::ok).map(|(columns, _)| columns);
    match columns.filter(|columns| *columns > 0) {
        Some(columns) => out.write_all(fit_to_width(&text, columns.into()).as_bytes())?,
        None => out.write_all(text.as_bytes())?,
    }
    out.flush()?;
    io::stderr().lock().write_all(error_text.as_bytes())?;
    Ok(())
}
