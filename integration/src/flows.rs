//! Support for the tests of traces and session records.

use anyhow::Result;
use clap::Parser;
use lab::sandbox::Sandbox;

use lab::topology::Side;
use serde_json::Value;

use crate::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, router_running};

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

impl Pair {
    /// Starts a pair with the additional configuration `lines` below `config authority`. Also returns the active side.
    pub fn start_with_settings(
        sandbox: &Sandbox,
        program: &str,
        lines: &str,
    ) -> Result<(Self, Side)> {
        let router = router_running(program).vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
        Self::launch(sandbox, router.settings(lines))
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
