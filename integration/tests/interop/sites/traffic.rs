//! The flows between the sites, and the ICMP errors that their hosts receive.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use integration::icmp::{Family, IcmpSocket};
use integration::wait;
use parking_lot::Mutex;

use super::flow::{Demand, Flow, FlowSpec, POLL_INTERVAL, Transport};
use super::layout::{LAN_HOST_NUMBER, Site, SitesSpec};
use super::network::Network;

/// The number of flows that an error message lists.
const MAX_LISTED_FLOWS: usize = 25;
/// The number of connections that open at once, low enough for an unoptimised router on a loaded machine.
const MAX_CONCURRENT_HANDSHAKES: usize = 12;

/// The flows of a run. A thread keeps them sending until this is dropped.
pub(super) struct Traffic {
    state: Arc<Mutex<FlowsAndDemand>>,
    clients_and_servers: Vec<(Site, Site)>,
    icmp_sockets: Vec<(Site, Family, IcmpSocket)>,
}

#[derive(Default)]
struct FlowsAndDemand {
    flows: Vec<Flow>,
    demand: Demand,
}

impl Traffic {
    /// Starts without any flow.
    pub(super) fn new(spec: &SitesSpec, network: &Network) -> Result<Self> {
        let mut icmp_sockets = Vec::new();
        for site in spec.sites() {
            for family in [Family::V4, Family::V6] {
                icmp_sockets.push((
                    site,
                    family,
                    IcmpSocket::open(network.lan_host(site)?, family)?,
                ));
            }
        }
        let state = Arc::<Mutex<FlowsAndDemand>>::default();
        let shared = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let Some(state) = shared.upgrade() {
                state.lock().poll_flows();
                std::thread::sleep(POLL_INTERVAL);
            }
        });
        Ok(Self {
            state,
            clients_and_servers: spec.clients_and_servers.clone(),
            icmp_sockets,
        })
    }

    /// Opens `count` further flows.
    pub(super) fn open_flows(
        &self,
        network: &Network,
        transport: Transport,
        count: usize,
    ) -> Result<()> {
        let first = self.count(transport);
        let pairs = self.clients_and_servers.iter().cycle();
        let pending = Mutex::new(pairs.zip(0..).skip(first).take(count));
        let open_next = || {
            let (&(client, server), number) = pending.lock().next()?;
            let spec = FlowSpec {
                transport,
                number,
                client,
                server,
            };
            Some(Flow::open(spec, network))
        };
        let open_all = || std::iter::from_fn(&open_next).collect::<Result<Vec<_>>>();
        let flows: Result<Vec<_>> = std::thread::scope(|scope| {
            let threads = [(); MAX_CONCURRENT_HANDSHAKES].map(|()| scope.spawn(open_all));
            let results = threads.into_iter().map(std::thread::ScopedJoinHandle::join);
            results
                .map(|it| it.map_err(|_| anyhow!("a client panicked"))?)
                .collect()
        });
        self.state.lock().flows.extend(flows?.into_iter().flatten());
        Ok(())
    }

    pub(super) fn count(&self, transport: Transport) -> usize {
        let state = self.state.lock();
        state
            .flows
            .iter()
            .filter(|it| it.spec.transport == transport)
            .count()
    }

    /// Demands new data from the busy senders, and leaves the others silent. Returns the time.
    pub(super) fn start_check(&self) -> Duration {
        let mut state = self.state.lock();
        state.demand.fault_ended_at = wait::monotonic_now();
        state.demand.fault_ended_at
    }

    /// Makes every end that is not busy send one block.
    pub(super) fn wake_idle_flows(&self) {
        self.state.lock().demand.idle_flows_woken_at = wait::monotonic_now();
    }

    /// Describes the flows that `is_selected` accepts, or returns `None` if there are none.
    pub(super) fn describe_flows(&self, is_selected: impl Fn(&Flow) -> bool) -> Option<String> {
        let state = self.state.lock();
        let selected: Vec<_> = state.flows.iter().filter(|it| is_selected(it)).collect();
        let listed: Vec<_> = selected
            .iter()
            .take(MAX_LISTED_FLOWS)
            .map(|it| it.describe())
            .collect();
        (!selected.is_empty()).then(|| {
            format!(
                "{} of {} flows:\n    {}",
                selected.len(),
                state.flows.len(),
                listed.join("\n    ")
            )
        })
    }

    /// Fails if a flow has had a reset, an error or wrong data.
    pub(super) fn check_no_flow_failed(&self) -> Result<()> {
        match self.describe_flows(|it| it.failure.is_some()) {
            Some(flows) => bail!("errors on {flows}"),
            None => Ok(()),
        }
    }

    /// Fails if a host has received an ICMP error that is not about the MTU or a lost fragment. Sockets report only
    /// some kinds.
    pub(super) fn check_no_icmp_error(&self) -> Result<()> {
        for (site, family, socket) in &self.icmp_sockets {
            let own: [IpAddr; 2] = [
                site.ipv4_address(LAN_HOST_NUMBER).into(),
                site.ipv6_address(LAN_HOST_NUMBER).into(),
            ];
            while let Some(message) = socket.receive() {
                // A lost fragment causes "time exceeded" with code 1 from the other host.
                let is_error = match (family, message.kind) {
                    (Family::V4, 3) => message.code != 4,
                    (Family::V4, 11) | (Family::V6, 3) => message.code != 1,
                    (Family::V4, 12) | (Family::V6, 1 | 4) => true,
                    (Family::V4 | Family::V6, _) => false,
                };
                // A host reports to itself that its gateway does not answer.
                ensure!(
                    !is_error || own.contains(&message.from),
                    "the host at {} got ICMP type {} code {} from {} for {:?}",
                    site.name(),
                    message.kind,
                    message.code,
                    message.from,
                    message.quoted_endpoints()
                );
            }
        }
        Ok(())
    }
}

impl FlowsAndDemand {
    fn poll_flows(&mut self) {
        for flow in &mut self.flows {
            flow.poll(self.demand);
        }
    }
}
