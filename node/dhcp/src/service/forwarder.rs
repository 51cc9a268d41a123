//! The DNS task. It supervises the forwarder and gives it the names of DHCP clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::context::Context;
use crate::dnsmasq::Supervisor;
use crate::dnsmasq::dns::Link;
use crate::network::Network;
use crate::plan::Plan;
use crate::status::{self, Granted};

/// A client with one of these names would receive the traffic of other hosts.
const RESERVED: [&str; 3] = ["wpad", "isatap", "localhost"];

pub(super) async fn run<N: Network>(context: Arc<Context<N>>) {
    let mut daemon = Supervisor::<Link>::new(context.program.clone());
    loop {
        let plan = context.plan();
        let leases = status::granted(
            &plan,
            &*context.store.table.lock().await,
            context.clock.unix_millis(),
        );
        daemon
            .maintain(
                &plan,
                hosts(&plan, leases),
                &context.network,
                context.clock.now(),
            )
            .await;
        context
            .status
            .send_modify(|status| status.dns_error.clone_from(&daemon.error));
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
