//! Builds the sites, injects faults, and checks the flows and the captures after each.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::reply::{array_field, string_field};
use integration::wait;
use lab::observe::HaView;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::traffic::unix_nanos;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::config::{self, HUB_WAN};
use super::faults::{Fault, RestartTarget, StopSignal};
use super::flow::{Flow, POLL_INTERVAL, Transport};
use super::layout::{HUB, HubForm, LineSpec, Site, SitesSpec};
use super::network::Network;
use super::plaintext::UplinkCapture;
use super::router::{HA_DEVICE, Router, router_host, single_node_router};
use super::traffic::Traffic;
use crate::router;
use crate::site::{elapsed_since, log_event};

/// The time limit for the busy flows to recover from a fault, and again for the idle ones. It allows for a loaded
/// machine, and for TCP's backoff on kernels that cannot limit it.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

pub(super) struct SitesRun<'a> {
    spec: &'a SitesSpec,
    traffic: Traffic,
    pub(super) captures: Vec<UplinkCapture>,
    /// The machines with their sites. Those of the hub are first.
    routers: Vec<(Site, Router)>,
    pub(super) network: Network,
}

impl<'a> SitesRun<'a> {
    /// Builds the sites of `spec`, and runs `script` once all paths are up.
    pub(super) fn build_and_run(
        sandbox: &Sandbox,
        spec: &'a SitesSpec,
        script: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        log_event(format!(
            "{:?}, {:?}, {:?}",
            spec.hub, spec.recovery_mode, spec.style
        ));
        let directory = sandbox.directory();
        let network = Network::build(spec, directory)?;
        let mut run = Self {
            spec,
            traffic: Traffic::new(spec, &network)?,
            captures: UplinkCapture::start_all(&network, directory)?,
            routers: Vec::new(),
            network,
        };
        let outcome = run.start_hub(directory).and_then(|()| {
            run.start_branches(directory)?;
            run.await_all_paths_up()?;
            script(&mut run)?;
            run.finish()
        });
        if let Err(error) = &outcome {
            log_event(format!("FAILED: {error:#}"));
            run.print_failure_report()?;
        }
        outcome
    }

    /// Opens the flows unless they are open, and checks that they survive each of `faults` in turn.
    pub(super) fn survive_each(&mut self, faults: &[Fault]) -> Result<()> {
        if self.traffic.count(Transport::Tcp) == 0 {
            log_event("OPEN the flows");
            self.traffic
                .open_flows(&self.network, Transport::Tcp, self.spec.tcp_connections)?;
            self.traffic
                .open_flows(&self.network, Transport::Udp, self.spec.udp_streams)?;
            self.await_data_on_all_flows().context("before any fault")?;
        }
        for fault in faults {
            log_event(format!("INJECT {fault:?}"));
            self.survive(*fault)
                .with_context(|| format!("after {fault:?}"))?;
        }
        Ok(())
    }

    /// Waits until the hub and every branch report a path on each line as up.
    pub(super) fn await_all_paths_up(&self) -> Result<()> {
        let active = self.await_ready_hub()?;
        for (index, (site, router)) in self.routers.iter().enumerate() {
            let expected = match *site {
                HUB if index != active => continue,
                HUB => self.spec.lines.len(),
                branch => self.spec.lines_of(branch).count(),
            };
            wait::until_true(&format!("{expected} paths of {}", router.name()), || {
                let reply = router.show("peers")?;
                let paths = array_field(&reply, "paths").iter();
                let up = paths.filter(|it| string_field(it, "status") == "up");
                ensure!(up.count() == expected, "{reply}");
                Ok(true)
            })?;
        }
        Ok(())
    }

    pub(super) fn show_on_active_hub_node(&self, view: &str) -> Result<Value> {
        let (_, router) = self
            .routers
            .get(self.await_ready_hub()?)
            .context("no such node")?;
        router.show(view)
    }

    fn survive(&mut self, fault: Fault) -> Result<()> {
        let active = self.await_ready_hub()?;
        match fault {
            Fault::Restart(target, signal, down_time) => self.restart(target, signal, down_time)?,
            Fault::PlannedTakeover => self.switch_over(active)?,
            Fault::UnplannedTakeover => {
                let (_, router) = self.routers.get_mut(active).context("no such node")?;
                router.cut_power(&self.network.switch)?;
                self.await_data_on_all_flows()?;
                log_event("  power returns");
                let (_, router) = self.routers.get_mut(active).context("no such node")?;
                router.restore_power(&self.network.switch)?;
            }
            Fault::NatFlush(line) => self.network.line_mut(line)?.flush_nat()?,
            Fault::NewPublicAddress(line) => {
                self.network.line_mut(line)?.change_public_address()?;
            }
            Fault::NewLeasedAddress(line) => {
                self.network.line_mut(line)?.change_leased_address()?;
            }
            Fault::LineFailure(line) => self.network.line_mut(line)?.set_forwarding(false)?,
        }
        self.await_data_on_all_flows()?;
        // New connections must open too, and then face the later faults.
        let count = self.spec.clients_and_servers.len();
        self.traffic
            .open_flows(&self.network, Transport::Tcp, count)?;
        self.traffic.check_no_icmp_error()?;
        if self.spec.is_encrypted() {
            self.captures
                .iter_mut()
                .try_for_each(UplinkCapture::check_new_frames)?;
        }
        Ok(())
    }

    fn restart(
        &mut self,
        target: RestartTarget,
        signal: StopSignal,
        down_time: Duration,
    ) -> Result<()> {
        let active = self.await_ready_hub()?;
        let is_target = |index, site| match target {
            RestartTarget::ActiveHubNode => index == active,
            RestartTarget::WholeHub => site == HUB,
            RestartTarget::Branch(branch) => site == branch,
        };
        let mut routers: Vec<_> = (self.routers.iter_mut().enumerate())
            .filter_map(|(index, (site, router))| is_target(index, *site).then_some(router))
            .collect();
        for router in &mut routers {
            match signal {
                StopSignal::Kill => router.kill()?,
                StopSignal::Terminate => router.signal(Signal::SIGTERM)?,
            }
        }
        if signal == StopSignal::Terminate {
            routers
                .iter_mut()
                .try_for_each(|it| it.wait_for_exit().map(drop))?;
        }
        std::thread::sleep(down_time);
        routers.into_iter().try_for_each(|it| it.start())
    }

    /// Moves the hub's active role away from the machine with the index `active`.
    fn switch_over(&self, active: usize) -> Result<()> {
        let (_, router) = self.routers.get(active).context("no such node")?;
        let is_pair = self.spec.hub == HubForm::Pair;
        let request = if is_pair {
            "request ha switchover"
        } else {
            "request ha maintenance"
        };
        // The request is refused until the other node has all sessions.
        wait::until(request, || {
            router.run_line(request)?.expect_exit(0, &[]).map(Some)
        })?;
        wait::until_true("the role to move", || Ok(!router.ha_status()?.is_active()))?;
        if !is_pair {
            router
                .run_line("request ha maintenance --end")?
                .expect_exit(0, &[])?;
        }
        Ok(())
    }

    /// Waits until the busy flows carry new data, and then until all flows have carried some in both directions.
    fn await_data_on_all_flows(&mut self) -> Result<()> {
        let start = self.traffic.start_check();
        self.await_flows(|it| it.busy_ends_delivered_since(start))?;
        let busy = elapsed_since(start);
        self.traffic.wake_idle_flows();
        self.await_flows(|it| it.both_ends_delivered_since(start))?;
        log_event(format!(
            "  {} connections and {} streams carry data: the busy ones after {busy:.1?}, all after {:.1?}",
            self.traffic.count(Transport::Tcp),
            self.traffic.count(Transport::Udp),
            elapsed_since(start)
        ));
        Ok(())
    }

    fn await_flows(&mut self, has_recovered: impl Fn(&Flow) -> bool) -> Result<()> {
        let start = wait::monotonic_now();
        loop {
            self.traffic.check_no_flow_failed()?;
            self.routers
                .iter_mut()
                .try_for_each(|(_, it)| it.check_running())?;
            let Some(flows) = self.traffic.describe_flows(|it| !has_recovered(it)) else {
                return Ok(());
            };
            if elapsed_since(start) > RECOVERY_TIMEOUT {
                bail!("no data for {RECOVERY_TIMEOUT:?} on {flows}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until one machine of the hub is active, and any other can take over. Returns the index of the active one.
    fn await_ready_hub(&self) -> Result<usize> {
        wait::until("the hub to be ready", || {
            let hub = self.routers.iter().filter(|(site, _)| *site == HUB);
            let views = hub
                .map(|(_, it)| it.ha_status())
                .collect::<Result<Vec<_>>>()?;
            let is_ready = views.iter().all(|it| match self.spec.hub {
                HubForm::Pair => it.is_fully_redundant(),
                HubForm::SingleNode | HubForm::TwoRouters => it.ready_to_be_active,
            });
            let active_count = views.iter().filter(|it| it.is_active()).count();
            ensure!(is_ready && active_count == 1, "{views:?}");
            Ok(views.iter().position(HaView::is_active))
        })
    }

    /// Checks the connections that the last fault opened, and the rest of the captures.
    fn finish(&mut self) -> Result<()> {
        self.await_data_on_all_flows().context("at the end")?;
        self.traffic.check_no_icmp_error()?;
        if !self.spec.is_encrypted() {
            return Ok(());
        }
        for capture in &mut self.captures {
            capture.finish(&self.network)?;
            let frames = capture.searched_frames;
            log_event(format!("  no plaintext in {frames} frames"));
            ensure!(
                frames > 4 * self.spec.tcp_connections,
                "the capture lacks the flows"
            );
        }
        Ok(())
    }

    fn start_hub(&mut self, directory: &Path) -> Result<()> {
        let (spec, switch) = (self.spec, &self.network.switch);
        let name = |side: Side| format!("hub-{}", side.name());
        let host = |side| router_host(&name(side), &HUB.name()).port(HUB_WAN, HUB_WAN);
        let config = |side| config::hub_config(spec, &name(side), side);
        if spec.hub == HubForm::Pair {
            let pair = router()
                .named("hub-a", "hub-a")
                .unbound_ha_link()
                .config(&config(Side::A));
            let [a, b] = Side::BOTH.map(|side| {
                host(side)
                    .port(HA_DEVICE, HA_DEVICE)
                    .address(format!("{}/24", side.switched_ha_address()))
            });
            let first = Router::start_first(&pair, &a, switch, directory)?;
            let second = first.start_second(&pair, &b, switch, directory)?;
            self.routers.extend([(HUB, first), (HUB, second)]);
            return Ok(());
        }
        for side in Side::BOTH {
            if side == Side::A || spec.hub == HubForm::TwoRouters {
                let hub = single_node_router(&name(side)).config(&config(side));
                let hub = Router::start_first(&hub, &host(side), switch, directory)?;
                self.routers.push((HUB, hub));
            }
        }
        Ok(())
    }

    fn start_branches(&mut self, directory: &Path) -> Result<()> {
        for branch in self.spec.branches() {
            let name = branch.name();
            let lines = self.spec.lines_of(branch).map(LineSpec::name);
            let host = lines.fold(router_host(&name, &name), |host, it| host.port(&it, &it));
            let spec = single_node_router(&name).config(&config::branch_config(self.spec, branch));
            let router = Router::start_first(&spec, &host, &self.network.switch, directory)?;
            self.routers.push((branch, router));
        }
        Ok(())
    }

    /// Prints the peers and drops of each router, and copies logs, sessions and captures out of the sandbox.
    fn print_failure_report(&self) -> Result<()> {
        let directory =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("sites/{}", unix_nanos()));
        fs::create_dir_all(&directory)?;
        for (_, router) in &self.routers {
            let show = |view| router.run_line(&format!("show {view}")).map(|it| it.text);
            for view in ["peers", "drops"] {
                println!("\n{}# tandem show {view}\n{}", router.name(), show(view)?);
            }
            let views = [
                "ha",
                "events",
                "stats session-recovery",
                "sessions recovery --rows all",
            ];
            let texts = views.map(show).into_iter().collect::<Result<Vec<_>>>()?;
            let file = directory.join(router.name());
            fs::write(file.with_extension("status"), texts.join("\n"))?;
            fs::copy(router.log_path(), file.with_extension("log"))?;
        }
        for capture in &self.captures {
            capture.copy_to(&directory)?;
        }
        println!(
            "\nThe logs, sessions and captures are in {}",
            directory.display()
        );
        Ok(())
    }
}
