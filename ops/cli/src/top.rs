//! `tandem top`: a periodically refreshed dashboard of both nodes.

mod frame;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crossterm::event::{self, Event, KeyCode};
use crossterm::terminal::{self, ClearType};
use crossterm::{cursor, execute, queue};
use proto::ops::{
    AlarmsReply, EventsReply, HaReply, InterfacesReply, ProcessorsReply, ShowAlarmsRequest,
    ShowEventsRequest, ShowHaRequest, ShowInterfacesRequest, ShowProcessorsRequest,
    ShowStatsRequest, StatsReply,
};
use serde::Serialize;

use crate::args::DEFAULT_SOCKET;
use crate::client::Client;
use crate::failure::Failure;
use crate::render::escape_controls;
use crate::shell::RawModeGuard;
use crate::show::{CliOutput, exit_status, print_result};

/// Timeout for sampling the peer. It is short so that the screen keeps updating while the peer fails.
const PEER_SAMPLE_TIMEOUT: Duration = Duration::from_millis(800);
/// Number of events to fetch: as many as fit on a large screen.
const MAX_FETCHED_EVENTS: u32 = 60;

/// `tandem top`.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Keys: q quits, p pauses, + and - change the refresh interval.

Examples:
  tandem top
  tandem top --once                one screen as text
  tandem top --json | jq '.nodes[].processors.average_percent'"
)]
pub struct TopArgs {
    /// API socket of the node to query: `api-socket` in its node.toml.
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Refresh interval.
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=60))]
    pub interval: u64,
    /// Print one screen and exit. This is the default without a terminal.
    #[arg(long)]
    pub once: bool,
    /// Print one sample as a JSON object and exit.
    #[arg(long)]
    pub json: bool,
}

/// The data for one `tandem top` screen.
#[derive(Debug, Serialize)]
struct TopSample {
    /// The samples of the nodes that replied, sorted by node name.
    nodes: Vec<NodeSample>,
    /// The name of the peer, if it did not reply.
    silent: Option<String>,
    /// The HA status from the local node, which also supplies the alarms and events.
    ha: HaReply,
    alarms: AlarmsReply,
    events: EventsReply,
}

#[derive(Debug, Serialize)]
struct NodeSample {
    ha: HaReply,
    processors: ProcessorsReply,
    interfaces: InterfacesReply,
    sessions: StatsReply,
}

/// Runs `tandem top` and returns the exit status.
pub async fn run_top(args: TopArgs) -> ExitCode {
    if args.once || args.json || !io::stdout().is_terminal() {
        let size = terminal::size().ok().filter(|_| io::stdout().is_terminal());
        let size = size.unwrap_or((80, 24));
        return print_result(render_one_top_screen(&args, size).await, args.json);
    }
    exit_status(run_interactive(&args).await, false)
}

/// Renders one screen of `size` columns and rows. Takes two samples, one interval apart, to compute rates.
pub async fn render_one_top_screen(args: &TopArgs, size: (u16, u16)) -> Result<CliOutput, Failure> {
    let first = take_sample(args).await?;
    if args.json {
        return Ok((serde_json::to_string(&first)? + "\n").into());
    }
    tokio::time::sleep(Duration::from_secs(args.interval)).await;
    let lines = frame::render_screen(&take_sample(args).await?, Some(&first), size, "");
    Ok((lines.join("\n") + "\n").into())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "all other keys are ignored")]
async fn run_interactive(args: &TopArgs) -> Result<(), Failure> {
    let (mut now, mut before) = (take_sample(args).await?, None);
    let _screen = ScreenGuard::enter()?;
    let (mut interval, mut is_paused, mut is_stale) = (args.interval, false, false);
    loop {
        let state = match (is_paused, is_stale) {
            (true, _) => "PAUSED".to_owned(),
            (false, true) => "STALE: the node does not answer".to_owned(),
            (false, false) => format!("every {interval} s"),
        };
        let footer = format!("{state}   q quit  p pause  + - interval");
        let size = terminal::size()?;
        ScreenGuard::show(&frame::render_screen(&now, before.as_ref(), size, &footer))?;
        if !event::poll(Duration::from_secs(interval))? {
            if !is_paused {
                let next = take_sample(args).await;
                is_stale = next.is_err();
                if let Ok(next) = next {
                    before = Some(std::mem::replace(&mut now, next));
                }
            }
        } else if let Event::Key(key) = event::read()? {
            match key.code {
                KeyCode::Char('q' | 'c') | KeyCode::Esc => return Ok(()),
                KeyCode::Char('p') => is_paused = !is_paused,
                KeyCode::Char('+') => interval = (interval + 1).min(60),
                KeyCode::Char('-') => interval = (interval - 1).max(1),
                _ => {}
            }
        }
    }
}

async fn take_sample(args: &TopArgs) -> Result<TopSample, Failure> {
    let client = Client::connect(&args.socket, None).await?;
    let here = Box::pin(sample_node(&client)).await?;
    let (ha, mut nodes, mut silent) = (here.ha.clone(), vec![here], None);
    if let Some(peer) = &ha.peer {
        let there = async {
            let client = Client::connect(&args.socket, Some(&peer.name)).await?;
            sample_node(&client).await
        };
        match tokio::time::timeout(PEER_SAMPLE_TIMEOUT, Box::pin(there)).await {
            Ok(Ok(there)) => nodes.push(there),
            Ok(Err(_)) | Err(_) => silent = Some(peer.name.clone()),
        }
    }
    nodes.sort_by(|one, other| one.ha.node.cmp(&other.ha.node));
    let newest = ShowEventsRequest {
        limit: MAX_FETCHED_EVENTS,
        ..ShowEventsRequest::default()
    };
    let (alarms, events) = tokio::try_join!(
        client.call(ShowAlarmsRequest::default()),
        client.call(newest),
    )?;
    Ok(TopSample {
        nodes,
        silent,
        ha,
        alarms,
        events,
    })
}

async fn sample_node(client: &Client<'_>) -> Result<NodeSample, Failure> {
    let sessions = ShowStatsRequest {
        words: vec!["aggregate-session/node".to_owned()],
    };
    let (ha, processors, interfaces, sessions) = tokio::try_join!(
        client.call(ShowHaRequest {}),
        client.call(ShowProcessorsRequest {}),
        client.call(ShowInterfacesRequest {}),
        client.call(sessions),
    )?;
    Ok(NodeSample {
        ha,
        processors,
        interfaces,
        sessions,
    })
}

/// Guard that keeps the terminal in raw mode and on the alternate screen until it is dropped.
struct ScreenGuard {
    _raw: RawModeGuard,
}

impl ScreenGuard {
    fn enter() -> io::Result<Self> {
        let screen = Self {
            _raw: RawModeGuard::enable()?,
        };
        execute!(io::stdout(), terminal::EnterAlternateScreen, cursor::Hide).map(|()| screen)
    }

    fn show(lines: &[String]) -> io::Result<()> {
        let mut out = io::BufWriter::new(io::stdout());
        for (row, line) in (0..).zip(lines) {
            let clear = terminal::Clear(ClearType::CurrentLine);
            queue!(out, cursor::MoveTo(0, row), clear)?;
            out.write_all(escape_controls(line).as_bytes())?;
        }
        queue!(out, terminal::Clear(ClearType::FromCursorDown))?;
        out.flush()
    }
}

impl Drop for ScreenGuard {
    fn drop(&mut self) {
        let _gone = execute!(io::stdout(), cursor::Show, terminal::LeaveAlternateScreen);
    }
}
