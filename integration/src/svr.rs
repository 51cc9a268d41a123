//! Runs a branch router and its hub, with client traffic through both.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::svr_peers::{self, FILE_SERVER, Hub, SvrOptions};
use serde_json::Value;

use crate::reply::{array_field, string_field};
use crate::{Pair, VRRP_INTERVAL_WITHOUT_HA_LINK_MS, router_running, sockets, wait};

/// The two sites of an SVR test: the branch and the hub.
#[derive(Debug)]
pub struct SvrSites {
    /// The hub router and its server.
    pub hub: Hub,
    /// The branch, which is the HA pair under test.
    pub branch: Pair,
    /// The active node of the branch.
    pub active_branch_node: Side,
}

/// TCP connections on which only the server sends, each as client end and server end.
#[derive(Debug)]
pub struct DownloadConnections(Vec<(TcpStream, TcpStream)>);

impl SvrSites {
    /// Starts a branch pair and its hub, and waits until all paths are up. `prepare_provider` configures the provider's
    /// host before any packet crosses it.
    pub fn start(
        sandbox: &Sandbox,
        program: &str,
        options: SvrOptions,
        prepare_provider: impl FnOnce(&Host) -> Result<()>,
    ) -> Result<Self> {
        let branch = svr_peers::branch_config("pair", &Side::BOTH, options);
        let (branch, active) = Pair::launch(sandbox, router_running(program).more_config(&branch))?;
        prepare_provider(&branch.network.server)?;
        Self::start_hub_for(branch, active, program, options)
    }

    /// Starts a branch of two independent routers and its hub, and waits until all SVR paths are up.
    pub fn start_dual_router(
        sandbox: &Sandbox,
        program: &str,
        options: SvrOptions,
    ) -> Result<Self> {
        let router = router_running(program).vrrp_interval_ms(VRRP_INTERVAL_WITHOUT_HA_LINK_MS);
        let (branch, active) =
            Pair::launch(sandbox, svr_peers::dual_router_branch(&router, options))?;
        Self::start_hub_for(branch, active, program, options)
    }

    fn start_hub_for(
        branch: Pair,
        active_branch_node: Side,
        program: &str,
        options: SvrOptions,
    ) -> Result<Self> {
        let mut hub = Hub::build(
            &branch.network,
            Path::new(program),
            branch.directory(),
            options,
        )?;
        hub.start()?;
        let peers = Self {
            hub,
            branch,
            active_branch_node,
        };
        peers.wait_for_path_states(["up"; 3])?;
        Ok(peers)
    }

    /// Waits until the branch router reports the `expected` statuses of its three SVR paths: provider link 1 over IPv4
    /// and IPv6, and link 2.
    pub fn wait_for_path_states(&self, expected: [&str; 3]) -> Result<()> {
        wait::until_true("the paths", || {
            let peers = self.branch.show(self.active_branch_node, "peers")?;
            let statuses = array_field(&peers, "paths")
                .iter()
                .map(|path| string_field(path, "status"));
            ensure!(statuses.eq(expected), "{peers}");
            Ok(true)
        })
    }

    /// Cuts the power of the branch's active node, and waits for the takeover.
    pub fn fail_over(&mut self) -> Result<()> {
        self.branch
            .fail_over(self.active_branch_node, Fault::PowerCut)?;
        self.active_branch_node = self.branch.active;
        Ok(())
    }

    /// A metric from `show stats` on the branch's active node.
    pub fn branch_metric(&self, family: &str, metric: &str) -> Result<f64> {
        metric_value(
            &self
                .branch
                .show(self.active_branch_node, &format!("stats {family}"))?,
            metric,
        )
    }

    /// A metric from `show stats` on the hub.
    pub fn hub_metric(&self, family: &str, metric: &str) -> Result<f64> {
        metric_value(
            &self.hub.observer().show(&format!("stats {family}"))?,
            metric,
        )
    }

    /// Opens a TCP connection from the client to the hub's server at `address`, and returns both ends.
    pub fn connect(&self, address: IpAddr) -> Result<(TcpStream, TcpStream)> {
        let (client, server, from) =
            sockets::connect_hosts(&self.branch.network.client, &self.hub.server, address)?;
        ensure!(from == client.local_addr()?, "the server sees {from}");
        Ok((client, server))
    }

    /// Opens `count` TCP connections to the hub's file server, and downloads a first block on each.
    pub fn start_downloads(&self, count: usize) -> Result<DownloadConnections> {
        let all = (0..count).map(|_| self.connect(FILE_SERVER.into()));
        let mut downloads = DownloadConnections(all.collect::<Result<_>>()?);
        downloads.send_blocks()?;
        downloads.verify_blocks()?;
        Ok(downloads)
    }
}

impl DownloadConnections {
    /// The size of a download block, which spans several TCP segments.
    const BLOCK_BYTES: usize = 4_000;

    /// Writes one block from the server on each connection.
    pub fn send_blocks(&mut self) -> Result<()> {
        for (number, (_, server)) in (0..=u8::MAX).cycle().zip(&mut self.0) {
            server.write_all(&sockets::seeded_bytes(number, Self::BLOCK_BYTES))?;
        }
        Ok(())
    }

    /// Reads and verifies one block at the client on each connection.
    pub fn verify_blocks(&mut self) -> Result<()> {
        for (number, (client, _)) in (0..=u8::MAX).cycle().zip(&mut self.0) {
            let mut arrived = vec![0; Self::BLOCK_BYTES];
            client
                .read_exact(&mut arrived)
                .with_context(|| format!("download {number}"))?;
            ensure!(
                arrived == sockets::seeded_bytes(number, Self::BLOCK_BYTES),
                "download {number} has changed"
            );
        }
        Ok(())
    }

    /// Whether any connection has unread data at the client.
    pub fn has_unread_data(&self) -> Result<bool> {
        let mut any = false;
        for (client, _) in &self.0 {
            client.set_nonblocking(true)?;
            any |= client.peek(&mut [0]).is_ok_and(|length| length > 0);
            client.set_nonblocking(false)?;
        }
        Ok(any)
    }
}

fn metric_value(reply: &Value, metric: &str) -> Result<f64> {
    let found = array_field(reply, "stats")
        .iter()
        .find(|it| string_field(it, "metric") == metric);
    let value = found.and_then(|it| it.get("value")?.as_f64());
    value.with_context(|| format!("no {metric} in {reply}"))
}
