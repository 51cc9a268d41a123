//! `tandem show … --json` inside the test process.
//!
//! Tests poll many times a second, and starting the binary each time would cost more CPU than the cluster.

use std::path::Path;
use std::sync::LazyLock;

use anyhow::Result;
use clap::{Command, FromArgMatches as _, Subcommand as _};
use cli::ShowCommand;
use parking_lot::Mutex;
use serde_json::Value;

static SHOW_PARSER: LazyLock<Mutex<Command>> =
    LazyLock::new(|| Mutex::new(ShowCommand::augment_subcommands(Command::new("show"))));

/// Runs `show VIEW --json` against the node at `socket` and returns the reply. A view is, for example, `ha` or `stats
/// aggregate-session node`.
pub fn show_json(socket: &Path, view: &str) -> Result<Value> {
    let socket = socket.to_string_lossy();
    let words = ["show"].into_iter().chain(view.split(' '));
    let words = words.chain(["--json", "--socket", &socket]);
    let words: Vec<_> = words.map(str::to_owned).collect();
    let matches = {
        let mut parser = SHOW_PARSER.lock();
        // Like the binary, accept options without dashes.
        parser.try_get_matches_from_mut(&words).or_else(|_| {
            let root = Command::new("tandem").subcommand(parser.clone());
            parser.try_get_matches_from_mut(cli::add_option_dashes(&root, &words))
        })?
    };
    let command = ShowCommand::from_arg_matches(&matches)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let page = runtime.block_on(cli::show(&command))?;
    Ok(serde_json::from_str(
        page.out.lines().next_back().unwrap_or_default(),
    )?)
}
