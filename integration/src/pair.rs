//! The site of an end-to-end test.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::site::{RouterSpec, Site, SiteSpec};
use lab::topology::{QuorumMode, Side};
use serde_json::Value;

/// The VRRP advertisement interval of most tests. The minimum is 10 ms, but a debug build that shares two cores can
/// stall for longer than the resulting 30 ms failover timeout.
pub const VRRP_INTERVAL_MS: u16 = 100;

/// The VRRP advertisement interval for routers without HA links. It is long because, without heartbeats, a stall of
/// three intervals causes a failover.
pub const VRRP_INTERVAL_WITHOUT_HA_LINK_MS: u16 = 250;

/// The options of `tandem setup` for the lab's addresses, with the server as the gateway.
pub const STATIC_UPLINK_SETUP: &str = "--lan lan0 --lan-address 192.0.2.1/24 \
    --wan wan0 --wan-address 203.0.113.1/24 --gateway 203.0.113.10";

/// The router from which every test starts: it runs `program`, advertises slowly, and answers `show` in this process.
pub fn router_running(program: &str) -> RouterSpec {
    RouterSpec::new(program)
        .vrrp_interval_ms(VRRP_INTERVAL_MS)
        .show_with(crate::show::show_json)
}

/// A [`Site`] with a directory of its own, and the queries that only tests make.
#[derive(Debug)]
pub struct Pair(Site);

impl Pair {
    /// Builds `site` without starting it.
    pub fn build(sandbox: &Sandbox, site: impl Into<SiteSpec>) -> Result<Self> {
        // The sites of one case share the sandbox's directory, and must not share their data.
        static NEXT_NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let directory = sandbox.directory().join(number.to_string());
        site.into().build(&directory).map(Self)
    }

    /// Builds `site`, starts all members and waits until they are ready. Also returns the active side.
    pub fn launch(sandbox: &Sandbox, site: impl Into<SiteSpec>) -> Result<(Self, Side)> {
        let mut pair = Self::build(sandbox, site)?;
        let active = pair.start_and_wait()?;
        Ok((pair, active))
    }

    /// The number of packets that a node has dropped for `reason`.
    pub fn drop_count(&self, side: Side, reason: &str) -> Result<u64> {
        let reply = self.show(side, "drops")?;
        let drops = reply.get("drops").and_then(Value::as_array);
        let drop = drops
            .into_iter()
            .flatten()
            .find(|drop| drop.get("reason").and_then(Value::as_str) == Some(reason));
        Ok(drop
            .and_then(|drop| drop.get("count")?.as_u64())
            .unwrap_or(0))
    }
}

impl Deref for Pair {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.0
    }
}

impl DerefMut for Pair {
    fn deref_mut(&mut self) -> &mut Site {
        &mut self.0
    }
}

impl AsMut<Site> for Pair {
    fn as_mut(&mut self) -> &mut Site {
        self
    }
}

/// A shorthand for the [`RouterSpec`] of the tests that run released binaries.
#[derive(Clone, Copy)]
pub struct PairOptions<'a> {
    /// The interval of VRRP advertisements.
    pub vrrp_interval_ms: u16,
    /// Whether the cluster has a witness, and what the nodes do when they lose their quorum.
    pub quorum_mode: QuorumMode,
    /// A hook that receives the name and text of each generated file, and returns the text to write.
    pub rewrite_generated_file: &'a dyn Fn(&str, &str) -> String,
}

impl Default for PairOptions<'_> {
    fn default() -> Self {
        Self {
            vrrp_interval_ms: VRRP_INTERVAL_MS,
            quorum_mode: QuorumMode::Witness,
            rewrite_generated_file: &|_, text| text.to_owned(),
        }
    }
}

impl Pair {
    /// Like [`Pair::build`], with [`PairOptions`].
    pub fn build_without_starting(
        sandbox: &Sandbox,
        program: &str,
        options: PairOptions<'_>,
    ) -> Result<Self> {
        let router = router_running(program).vrrp_interval_ms(options.vrrp_interval_ms);
        let pair = Self::build(sandbox, router.quorum(options.quorum_mode))?;
        for member in pair.members() {
            let count = if *member == Member::Witness { 1 } else { 2 };
            for name in ["node.toml", "site.conf"].into_iter().take(count) {
                let rewrite = |text: &str| (options.rewrite_generated_file)(name, text);
                pair.instance(*member).edit_file(name, rewrite)?;
            }
        }
        Ok(pair)
    }

    /// Like [`Pair::launch`], with [`PairOptions`].
    pub fn start_all(
        sandbox: &Sandbox,
        program: &str,
        options: PairOptions<'_>,
    ) -> Result<(Self, Side)> {
        let mut pair = Self::build_without_starting(sandbox, program, options)?;
        let active = pair.start_and_wait()?;
        Ok((pair, active))
    }
}
