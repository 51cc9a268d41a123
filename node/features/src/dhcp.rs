//! The DHCP server, relay and client, and the DNS forwarder. The `dhcp` crate has their actors; this feature connects
//! them to the running configuration, the punt path and the peer.

mod arp;
mod client;
mod dns;
mod faults;
mod metrics;
mod network;
mod replication;
mod requests;
mod resolver_order;
mod status;

use anyhow::Context as _;
use context::faults::FaultCheck;
use context::{Feature, NodeContext, Setup};
use forwarding::PuntService;
use proto::ops::Stat;
use runtime::watch;
use types::stat::MetricFamily;
use types::{Instant, Revision};

use self::dns::DnsDataPlane;
pub use self::faults::missing_default_route_message;
use self::network::DhcpDataPlane;
pub(crate) use self::status::client_row;
use crate::routing::RoutingSnapshot;

const LEASE_FILE: &str = "dhcp.leases";

#[derive(Clone)]
pub struct Dhcp {
    node: NodeContext,
    service: ::dhcp::Handle,
}

impl Dhcp {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        routing: watch::Receiver<RoutingSnapshot>,
    ) -> anyhow::Result<Self> {
        let (node, punt) = (setup.node.clone(), setup.node.data_plane.punt());
        let record = node.running_config.get().commit_record.clone();
        let is_first_start =
            record.revision == Revision(1) && record.at_unix_ms >= node.unix_ms(Instant::START);
        let settings = ::dhcp::Settings {
            dnsmasq_program: node.bootstrap.dnsmasq_program.clone(),
            lease_file: node.bootstrap.data_directory.join(LEASE_FILE),
            is_new_router: is_first_start || node.identity.peer().is_none(),
        };
        let network = DhcpDataPlane {
            node: node.clone(),
            role_changes: node.roles.subscribe_to_changes(),
            routing,
            server_frames: punt.subscribe_to_local_packets(PuntService::DhcpServer),
            client_frames: punt.subscribe_to_local_packets(PuntService::DhcpClient),
            server_arp_replies: None,
            client_arp_replies: None,
        };
        let (service, forwarder) = ::dhcp::start(
            settings,
            network,
            DnsDataPlane(punt),
            node.clock,
            setup.subsystem,
        );
        // On the node's runtime, each batch of queries would wake both of its threads.
        setup
            .spawn_on_thread("dns forwarder", "dns", forwarder)
            .context("cannot start the DNS forwarder")?;
        replication::start(setup, &service);
        Ok(Self { node, service })
    }

    /// The plan, the status and the leases that the services publish.
    pub const fn service(&self) -> &::dhcp::Handle {
        &self.service
    }
}

impl Feature for Dhcp {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }

    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}
