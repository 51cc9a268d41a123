//! The DNS task. It supervises the forwarder and its resolvers, and publishes DHCP clients' names.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::context::{Context, TICK};
use crate::dnsmasq::Supervisor;
use crate::dnsmasq::dns::Link;
use crate::network::Network;
use crate::plan::Plan;
use crate::resolvers::Monitor;
use crate::status::{self, Granted};

/// A client with one of these names would receive the traffic of other hosts.
const RESERVED: [&str; 3] = ["wpad", "isatap", "localhost"];

pub(super) async fn run<N: Network>(context: Arc<Context<N>>) {
    let mut daemon = Supervisor::<Link>::new(context.program.clone(), context.clock);
    let (mut monitor, mut check_at) = (Monitor::default(), context.clock.now());
    let mut can_reach = false;
    loop {
        let plan = context.plan();
        let leases = status::granted(&plan, &*context.store.table.lock().await, context.now());
        daemon
            .maintain(&plan, hosts(&plan, leases), &context.network)
            .await;
        if plan.forwarders.is_empty() {
            (monitor, can_reach) = (Monitor::default(), false);
        } else if context.clock.now() >= check_at {
            check_at = context.clock.now() + TICK;
            daemon.check().await;
            let shared = &plan.shared_forwarders;
            let is_active = shared.is_empty()
                || shared
                    .iter()
                    .any(|it| context.network.active_mac(*it).is_some());
            // A restart pauses the measurement. A lasting failure is a fault of its own.
            can_reach = is_active && daemon.fault().is_none();
            if daemon.is_running() || !can_reach {
                let due = monitor.round(&plan.resolvers, can_reach, daemon.take_answers());
                daemon.probe(due).await;
            }
        }
        context.status.send_modify(|status| {
            (status.dns_error, status.resolver_error) = (daemon.fault(), monitor.fault());
            status.has_resolver_answered = can_reach.then(|| monitor.has_answer());
        });
        context.tick(&plan).await;
    }
}

/// A hosts file of the clients that have a domain. Of two with one name, the later lease wins.
fn hosts(plan: &Plan, mut leases: Vec<Granted>) -> String {
    leases.retain(|it| {
        !it.is_declined && !it.name.is_empty() && !RESERVED.contains(&it.name.as_str())
    });
    leases.sort_by_key(|it| it.expires_ms);
    let entry = |lease: &Granted| {
        let (_, options) = plan.servers.get(&lease.interface)?.scope(lease.address);
        let name = format!("{}.{}", lease.name, options.domain_name?);
        let line = format!("{} {name}\n", lease.address);
        Some((name, line))
    };
    leases
        .iter()
        .filter_map(entry)
        .collect::<BTreeMap<_, _>>()
        .into_values()
        .collect()
}
