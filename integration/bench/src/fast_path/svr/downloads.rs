//! Measures recovery when a router loses its sessions during downloads: the hub restarts without state, or
//! the second router of a branch takes over.
//!
//! A session is *recovered* when that router holds it again. Its download *resumes* at the server's next TCP
//! retransmission, after exponential backoff.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;
use serde_json::{Value, json};
use types::Instant;

use super::alone;
use super::chain::Chain;
use super::streams::Streams;
use crate::fast_path::Measurement;
use crate::forwarding::{LAB_CORE, NODE_CORE, place};
use crate::peer::{finish, program};
use crate::report::{Case, median};
use lab::cluster::{Cluster, Member};
use lab::host::Host;
use lab::observe::Observer;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::{self, FILES, Hub, NAT_RULES, PROVIDER, PeerOptions};
use lab::topology::{PairWitness, Side, SiteOptions};

/// For so long the servers go on when the router has all sessions again.
const AFTERWARDS: Duration = Duration::from_secs(1);
/// Shorter than a restart, and three of them longer.
const CLOSE_HELLOS_MS: u32 = 300;

impl Measurement<'_> {
    pub(super) fn hub_restart(&self, count: u16, options: PeerOptions) -> Result<Case> {
        let mut chain = Chain::build(self.sandbox)?;
        chain.start(Some(options))?;
        self.until("a path", || Ok(status(&chain.branch.observer())? == "up"))?;
        self.give_line_rate(&chain.sink, "wan0")?;
        let all = Streams::start(&chain.generator, (&chain.sink, SERVER), count, self.clock)?;
        let lost = self.clock.now();
        chain.hub.kill()?;
        chain.hub.start(Some(options))?;
        let hub = chain.hub.observer();
        self.recovery(("the hub restarts", options), &hub, (all, count, lost))
    }

    /// The hub cannot find the branch then. That one knocks when a hello has not come, so hellos are closer than the hub is away.
    pub(super) fn hub_restart_behind_nat(&self, count: u16, options: PeerOptions) -> Result<Case> {
        let options = PeerOptions {
            bfd_ms: CLOSE_HELLOS_MS,
            ..options
        };
        let (_branch, mut hub, all) = self.behind_nat("restart", count, options)?;
        let lost = self.clock.now();
        hub.wipe()?;
        hub.start()?;
        let what = format!(
            "the hub restarts, the branch is behind a NAT with BFD at {CLOSE_HELLOS_MS} ms"
        );
        self.recovery((&what, options), &hub.observer(), (all, count, lost))
    }

    pub(super) fn takeover(&self, count: u16, options: PeerOptions) -> Result<Case> {
        let (mut branch, _hub, all) = self.behind_nat("takeover", count, options)?;
        let lost = self.clock.now();
        branch.halt(Side::A)?;
        self.recovery(
            ("the other router takes over behind a NAT", options),
            &branch.observer(Side::B),
            (all, count, lost),
        )
    }

    /// A branch of two routers, the kernel's NAT with a strict firewall, the hub, and downloads through them.
    fn behind_nat(
        &self,
        name: &str,
        count: u16,
        options: PeerOptions,
    ) -> Result<(Cluster, Hub, Streams)> {
        let options = PeerOptions {
            branch: PROVIDER,
            ..options
        };
        let (tandem, directory) = (self.sandbox.program(), self.sandbox.directory());
        let home = directory.join(name).join(options.recovery);
        let timers = SiteOptions {
            advertisement_ms: 100,
            ..SiteOptions::default()
        };
        let files = |member, home: &_| match member {
            Member::Node(side) => svr_peers::one_of_two(side, home, timers, options),
            Member::Witness => Vec::new(),
        };
        place(Pid::from_raw(0), &[LAB_CORE, NODE_CORE])?;
        let mut branch = Cluster::prepare(PairWitness::build()?, tandem, &home, files)?;
        let mut hub = Hub::build(branch.network(), tandem, &home.join("hub"), options)?;
        let nft = Command::new(program("nft")?);
        finish(
            &branch.network().server,
            "nft",
            nft,
            &[NAT_RULES],
            directory,
        )?;
        hub.start()?;
        for (side, wanted) in [(Side::A, "up"), (Side::B, "standby")] {
            branch.start(Member::Node(side))?;
            self.until("a router", || {
                Ok(branch.ha(side)?.ready && status(&branch.observer(side))? == wanted)
            })?;
        }
        self.give_line_rate(&hub.server, "lan0")?;
        let all = Streams::start(
            &branch.network().client,
            (&hub.server, FILES),
            count,
            self.clock,
        )?;
        Ok((branch, hub, all))
    }

    /// Makes a server's device send like a card of 100 Mbit/s with a queue. All its timers fire in one go, and a virtual wire
    /// has no queue: it drops what does not fit a ring of 256 frames, which nobody empties until the last timer is done.
    fn give_line_rate(&self, server: &Host, device: &str) -> Result<()> {
        let line = format!("qdisc add dev {device} root tbf rate 100mbit burst 64kb limit 16mb");
        let words: Vec<_> = line.split(' ').collect();
        let tc = Command::new(program("tc")?);
        finish(server, "tc", tc, &words, self.sandbox.directory())
    }

    /// Times count from when `router` has got the role, as it tells itself, to the end of the question that finds them over.
    fn recovery(
        &self,
        (what, options): (&str, PeerOptions),
        router: &Observer,
        (all, count, lost): (Streams, u16, Instant),
    ) -> Result<Case> {
        let count = u32::from(count);
        let rebuilt = |wanted: u32| {
            let has_them =
                || Ok(router.figure("session-recovery", "rebuilt")? >= Some(wanted.into()));
            self.until("the sessions", has_them)
                .map(|()| self.clock.now())
        };
        let recovered = [rebuilt(count.div_ceil(2))?, rebuilt(count)?];
        std::thread::sleep(AFTERWARDS);
        let all = all.finish()?;
        let peers = router.show("peers")?;
        let up = peers.get("active_since_unix_ms").and_then(Value::as_u64);
        let up = up.context("the router is not active")? * 1_000_000;
        let after = |at| {
            Duration::from_nanos(self.clock.unix_nanos(at).saturating_sub(up)).as_secs_f64() * 1e3
        };
        let outage =
            Duration::from_nanos(up.saturating_sub(self.clock.unix_nanos(lost))).as_millis();
        let [half, whole] = recovered.map(after);
        let resumed = all
            .iter()
            .filter(|it| it.is_whole())
            .filter_map(|it| it.arrivals.iter().map(|at| after(*at)).find(|ms| *ms > 0.0));
        let mut times: Vec<_> = resumed.collect();
        times.sort_by(f64::total_cmp);
        let (middle, worst) = median(&times)
            .zip(times.last())
            .context("no download resumed")?;
        let (bar, is_in_time) = match options.recovery {
            "packet-based" => ("all resume, median recovery < 50 ms", half < 50.0),
            _ => ("all resume in 1500 ms", *worst < 1_500.0),
        };
        let bar = format!(
            "up after {outage} ms; from then recovered after {half:.0} ms in the median, all after \
             {whole:.0}; {} resume when TCP next tries and end byte for byte, median {middle:.0} ms, \
             worst {worst:.0} (target: {bar})",
            times.len()
        );
        let details = json!({
            "outage_ms": outage, "all_recovered_ms": whole,
            "resumed": times.len(), "resumed_median_ms": middle, "resumed_worst_ms": worst,
        });
        let name = format!("{count} downloads, {what}, {}", options.recovery);
        Ok(alone(
            name,
            half,
            bar,
            is_in_time && times.len() == count as usize,
            details,
        ))
    }
}

/// Of its first path.
fn status(router: &Observer) -> Result<Value> {
    Ok(router
        .show("peers")?
        .pointer("/paths/0/status")
        .cloned()
        .unwrap_or_default())
}
