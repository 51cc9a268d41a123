//! Runs a branch router and its hub, with client traffic through both.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::svr_peers::{self, FILES, Hub, PeerOptions};
use lab::topology::{Side, SiteOptions};
use serde_json::Value;

use crate::reply::{list, word};
use crate::{Files, Pair, sockets, wait};

/// Both sites.
#[derive(Debug)]
pub struct Peers {
    /// The hub.
    pub hub: Hub,
    /// The branch.
    pub branch: Pair,
    /// Its active node.
    pub active: Side,
}

/// Connections on which only the server speaks: the client's end and the server's.
#[derive(Debug)]
pub struct Downloads(Vec<(TcpStream, TcpStream)>);

impl Peers {
    /// A pair and its hub, with all paths up. The provider is `prepared` before any packet passes it.
    pub fn start(
        sandbox: &Sandbox,
        program: &str,
        options: PeerOptions,
        prepared: impl FnOnce(&Host) -> Result<()>,
    ) -> Result<Self> {
        let edit = |name: &str, text: &str| match name {
            "site.conf" => text.to_owned() + &svr_peers::branch("pair", &Side::BOTH, options),
            _ => text.to_owned(),
        };
        let files = Files {
            edit: &edit,
            ..Files::default()
        };
        let (branch, active) = Pair::start_all(sandbox, program, files)?;
        prepared(&branch.network.server)?;
        Self::with_hub(branch, active, program, options)
    }

    /// The same with two routers that share nothing for a branch.
    pub fn of_two_routers(sandbox: &Sandbox, program: &str, options: PeerOptions) -> Result<Self> {
        let site = SiteOptions {
            advertisement_ms: crate::ALONE_ON_THE_LAN_MS,
            ..SiteOptions::default()
        };
        let files = |side, home: &_| svr_peers::one_of_two(side, home, site, options);
        let (branch, active) = Pair::of_two_routers(sandbox, program, files)?;
        Self::with_hub(branch, active, program, options)
    }

    fn with_hub(branch: Pair, active: Side, program: &str, options: PeerOptions) -> Result<Self> {
        let home = branch.directory().join("hub");
        let mut hub = Hub::build(&branch.network, Path::new(program), &home, options)?;
        hub.start()?;
        let peers = Self {
            hub,
            branch,
            active,
        };
        peers.paths_are(["up"; 3])?;
        Ok(peers)
    }

    /// Waits until the branch says so of the first path, its IPv6, and the second.
    pub fn paths_are(&self, expected: [&str; 3]) -> Result<()> {
        wait::until_true("the paths", || {
            let peers = self.branch.show(self.active, "peers")?;
            let statuses = list(&peers, "paths")
                .iter()
                .map(|path| word(path, "status"));
            ensure!(statuses.eq(expected), "{peers}");
            Ok(true)
        })
    }

    /// The active node of the branch loses its power.
    pub fn fail_over(&mut self) -> Result<()> {
        self.branch.fail(self.active)?;
        self.active = self.active.other();
        self.branch.active(self.active).map(drop)
    }

    /// A figure of `show stats` at the branch.
    pub fn at_branch(&self, family: &str, metric: &str) -> Result<f64> {
        figure(
            &self.branch.show(self.active, &format!("stats {family}"))?,
            metric,
        )
    }

    /// The same at the hub.
    pub fn at_hub(&self, family: &str, metric: &str) -> Result<f64> {
        figure(
            &self.hub.observer().show(&format!("stats {family}"))?,
            metric,
        )
    }

    /// A connection to the server at `address`, both ends.
    pub fn connect(&self, address: IpAddr) -> Result<(TcpStream, TcpStream)> {
        let listener = sockets::listener(&self.hub.server, address)?;
        let client = sockets::connect(&self.branch.network.client, listener.local_addr()?)?;
        let (server, from) = listener.accept()?;
        ensure!(from == client.local_addr()?, "the server sees {from}");
        server.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        server.set_write_timeout(Some(wait::WAIT_TIMEOUT))?;
        Ok((client, server))
    }

    /// So many that have begun.
    pub fn downloads(&self, count: usize) -> Result<Downloads> {
        let all = (0..count).map(|_| self.connect(FILES.into()));
        let mut downloads = Downloads(all.collect::<Result<_>>()?);
        downloads.send()?;
        downloads.arrive()?;
        Ok(downloads)
    }
}

impl Downloads {
    /// More than one segment.
    const LENGTH: usize = 4_000;

    /// The server writes on each.
    pub fn send(&mut self) -> Result<()> {
        for (number, (_, server)) in (0..=u8::MAX).cycle().zip(&mut self.0) {
            server.write_all(&sockets::bytes(number, Self::LENGTH))?;
        }
        Ok(())
    }

    /// The client reads just that on each.
    pub fn arrive(&mut self) -> Result<()> {
        for (number, (client, _)) in (0..=u8::MAX).cycle().zip(&mut self.0) {
            let mut arrived = vec![0; Self::LENGTH];
            client
                .read_exact(&mut arrived)
                .with_context(|| format!("download {number}"))?;
            ensure!(
                arrived == sockets::bytes(number, Self::LENGTH),
                "download {number} has changed"
            );
        }
        Ok(())
    }

    /// Whether something waits to be read on any.
    pub fn has_any_arrived(&self) -> Result<bool> {
        let mut any = false;
        for (client, _) in &self.0 {
            client.set_nonblocking(true)?;
            any |= client.peek(&mut [0]).is_ok_and(|length| length > 0);
            client.set_nonblocking(false)?;
        }
        Ok(any)
    }
}

fn figure(reply: &Value, metric: &str) -> Result<f64> {
    let found = list(reply, "stats")
        .iter()
        .find(|it| word(it, "metric") == metric);
    let value = found.and_then(|it| it.get("value")?.as_f64());
    value.with_context(|| format!("no {metric} in {reply}"))
}
