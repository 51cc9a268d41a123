//! Support for the tests of traces and session records.

use anyhow::Result;
use clap::Parser;
use lab::sandbox::Sandbox;
pub use lab::site::authority_config;
use lab::topology::Side;
use serde_json::Value;

use crate::{Pair, PairOptions};

#[derive(Parser)]
struct TraceCommandLine {
    #[command(flatten)]
    args: cli::TraceArgs,
}

/// Settings with which every session takes its NAT port from the node's port blocks.
pub const RANDOM_NAT_PORTS_CONFIG: &str = "\
router pair nat-rule 1 action source-nat
router pair nat-rule 1 egress-interface wan
router pair nat-rule 1 port-mode random
";

/// Returns the `text` of the member file `name`, with [`RANDOM_NAT_PORTS_CONFIG`] if the file is the configuration.
pub fn with_random_nat_ports(name: &str, text: &str) -> String {
    if name == "site.conf" {
        return [text, &authority_config(RANDOM_NAT_PORTS_CONFIG)].concat();
    }
    text.to_owned()
}

impl Pair {
    /// Starts a pair with the additional configuration `lines` below `config authority`. Also returns the active side.
    pub fn start_with_settings(
        sandbox: &Sandbox,
        program: &str,
        lines: &str,
    ) -> Result<(Self, Side)> {
        let more = authority_config(lines);
        let edit =
            |name: &str, text: &str| [text, if name == "site.conf" { &more } else { "" }].concat();
        Self::start_all(
            sandbox,
            program,
            PairOptions {
                vrrp_interval_ms: 250,
                rewrite_generated_file: &edit,
                ..PairOptions::default()
            },
        )
    }

    /// Runs `tandem trace … --json` against a node inside the test process, and returns the reply.
    pub fn run_trace_command(
        &self,
        side: Side,
        arguments: &str,
        candidate: Option<&str>,
    ) -> Result<Value> {
        let mut args = TraceCommandLine::try_parse_from(
            ["trace", "--json"].into_iter().chain(arguments.split(' ')),
        )?
        .args;
        args.options.socket = self.api_socket(side);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let page = runtime.block_on(cli::trace(&args, candidate.map(str::to_owned)))?;
        Ok(serde_json::from_str(&page.out)?)
    }
}
