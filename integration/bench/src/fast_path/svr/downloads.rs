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

use super::chain::RouterChain;
use super::streams::DownloadRunner;
use crate::fast_path::BenchContext;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, set_affinity};
use crate::peer::{program_path, run_to_completion};
use crate::report::{BenchCase, median};
use lab::cluster::Member;
use lab::host::Host;
use lab::observe::ShowClient;
use lab::site::{Fault, RouterSpec, Site};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::{
    self, FILE_SERVER, FIRST_PATH_ISP_ADDRESS, Hub, NAT_RULES, SvrOptions,
};

/// How long the servers keep sending after the router has recovered all sessions.
const SEND_TIME_AFTER_RECOVERY: Duration = Duration::from_secs(1);
/// A BFD interval chosen so that a hub restart takes longer than one interval, but less than three.
const FAST_BFD_INTERVAL_MS: u32 = 300;

impl BenchContext<'_> {
    pub(super) fn measure_hub_restart(&self, count: u16, options: SvrOptions) -> Result<BenchCase> {
        let mut chain = RouterChain::build(self.sandbox)?;
        chain.start(Some(options))?;
        self.wait_until("a path", || {
            Ok(path_status(&chain.branch.node()?.show_client())? == "up")
        })?;
        self.shape_to_100_mbit(&chain.sink, "wan0")?;
        let all =
            DownloadRunner::start(&chain.generator, (&chain.sink, SERVER), count, self.clock)?;
        let lost = self.clock.now();
        chain.hub.kill()?;
        chain.hub.start(Some(options))?;
        let hub = chain.hub.node()?.show_client();
        self.measure_recovery(("the hub restarts", options), &hub, (all, count, lost))
    }

    /// Measures a hub restart with the branch behind NAT, where the hub cannot initiate. The branch starts hole
    /// punching after a missed BFD hello, so the interval is shorter than the restart.
    pub(super) fn measure_hub_restart_via_nat(
        &self,
        count: u16,
        options: SvrOptions,
    ) -> Result<BenchCase> {
        let options = SvrOptions {
            bfd_interval_ms: FAST_BFD_INTERVAL_MS,
            ..options
        };
        let (_branch, mut hub, all) = self.start_nat_downloads("restart", count, options)?;
        let lost = self.clock.now();
        hub.kill_and_delete_data()?;
        hub.start()?;
        let what = format!(
            "the hub restarts, the branch is behind a NAT with BFD at {FAST_BFD_INTERVAL_MS} ms"
        );
        self.measure_recovery((&what, options), &hub.observer(), (all, count, lost))
    }

    pub(super) fn measure_takeover(&self, count: u16, options: SvrOptions) -> Result<BenchCase> {
        let (mut branch, _hub, all) = self.start_nat_downloads("takeover", count, options)?;
        let lost = self.clock.now();
        branch.inject(Side::A, Fault::Halt)?;
        self.measure_recovery(
            ("the other router takes over behind a NAT", options),
            &branch.node(Side::B).show_client(),
            (all, count, lost),
        )
    }

    /// Builds a branch of two routers behind a kernel NAT with a strict firewall, and the hub, and starts downloads
    /// through them.
    fn start_nat_downloads(
        &self,
        name: &str,
        count: u16,
        options: SvrOptions,
    ) -> Result<(Site, Hub, DownloadRunner)> {
        let options = SvrOptions {
            branch_address_seen_by_hub: FIRST_PATH_ISP_ADDRESS,
            ..options
        };
        let (tandem, directory) = (self.sandbox.program(), self.sandbox.directory());
        let home = directory
            .join(name)
            .join(options.session_recovery_detection);
        let router = RouterSpec::new(tandem).vrrp_interval_ms(100);
        set_affinity(Pid::from_raw(0), &[GENERATOR_CORE, NODE_CORE])?;
        let mut branch = svr_peers::dual_router_branch(&router, options).build(&home)?;
        let mut hub = Hub::build(&branch.network, tandem, &home, options)?;
        let nft = Command::new(program_path("nft")?);
        run_to_completion(&branch.network.server, "nft", nft, &[NAT_RULES], directory)?;
        hub.start()?;
        for (side, wanted) in [(Side::A, "up"), (Side::B, "standby")] {
            branch.start(Member::Node(side))?;
            self.wait_until("a router", || {
                Ok(branch.ha_status(side)?.ready_to_be_active
                    && path_status(&branch.node(side).show_client())? == wanted)
            })?;
        }
        self.shape_to_100_mbit(&hub.server, "lan0")?;
        let all = DownloadRunner::start(
            &branch.network.client,
            (&hub.server, FILE_SERVER),
            count,
            self.clock,
        )?;
        Ok((branch, hub, all))
    }

    /// Shapes a server's device to 100 Mbit/s, which gives it a queue. The queue is needed because the server's TCP
    /// retransmission timers all fire at once. A plain veth drops whatever exceeds its ring of 256 frames, and that
    /// ring is not drained until the last timer has run.
    fn shape_to_100_mbit(&self, server: &Host, device: &str) -> Result<()> {
        let line = format!("qdisc add dev {device} root tbf rate 100mbit burst 64kb limit 16mb");
        let words: Vec<_> = line.split(' ').collect();
        let tc = Command::new(program_path("tc")?);
        run_to_completion(server, "tc", tc, &words, self.sandbox.directory())
    }

    /// Measures how long `router` takes to recover the downloads' sessions. Times run from when it reports becoming
    /// active to the end of the query that shows completion.
    fn measure_recovery(
        &self,
        (what, options): (&str, SvrOptions),
        router: &ShowClient,
        (all, count, lost): (DownloadRunner, u16, Instant),
    ) -> Result<BenchCase> {
        let count = u32::from(count);
        let rebuilt = |wanted: u32| {
            let has_them =
                || Ok(router.metric("session-recovery", "rebuilt")? >= Some(wanted.into()));
            self.wait_until("the sessions", has_them)
                .map(|()| self.clock.now())
        };
        let recovered = [rebuilt(count.div_ceil(2))?, rebuilt(count)?];
        std::thread::sleep(SEND_TIME_AFTER_RECOVERY);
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
        let resumed = all.iter().filter(|it| it.is_complete()).filter_map(|it| {
            it.read_times
                .iter()
                .map(|at| after(*at))
                .find(|ms| *ms > 0.0)
        });
        let mut times: Vec<_> = resumed.collect();
        times.sort_by(f64::total_cmp);
        let (middle, worst) = median(&times)
            .zip(times.last())
            .context("no download resumed")?;
        let (bar, is_in_time) = match options.session_recovery_detection {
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
        let name = format!(
            "{count} downloads, {what}, {}",
            options.session_recovery_detection
        );
        Ok(BenchCase::new(name, half)
            .target(bar, is_in_time && times.len() == count as usize)
            .details(details))
    }
}

/// The status of the first SVR path of `router`.
fn path_status(router: &ShowClient) -> Result<Value> {
    Ok(router
        .show("peers")?
        .pointer("/paths/0/status")
        .cloned()
        .unwrap_or_default())
}
