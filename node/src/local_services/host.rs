//! Keeps the links to the node's Linux as the configuration describes them, and serves that of the host services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::valid::Node;
use forwarding::PuntService;
use runtime::watch;
use types::Instant;

use super::context::{Context, Status, ticker};
use super::service_link::{self, ServiceLink};
use super::{host_interfaces, listeners};
use crate::plan::{self, host_services::HostServices};
use crate::process::site::NodeIdentity;

/// Other programs can undo the setup: systemd-networkd, for one, deletes foreign routing rules.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3);

/// Removes what a crash left, and creates the host interfaces before the data plane and the hooks need them.
pub(crate) async fn prepare(valid: &Valid, site: &NodeIdentity) {
    clean_up().await;
    if let Ok((_, node)) = plan::locate(valid, &site.router, &site.node) {
        let _reported_by_run = ensure_interfaces(node).await;
    }
}

pub(super) async fn clean_up() {
    let results = [
        service_link::delete().await,
        host_interfaces::delete_others(&[]).await,
    ];
    for error in results.into_iter().filter_map(Result::err) {
        tracing::warn!("{error:#}");
    }
}

pub(super) async fn run(context: &Context, has_hooks: bool, status: &watch::Sender<Status>) {
    let Context {
        site, punt, clock, ..
    } = context;
    let (mut packets, mut link) = (punt.subscribe(PuntService::Host), ServiceLink::default());
    let (mut seen, mut ticker, mut next_repair) = (None, ticker(), Instant::START);
    loop {
        // Cancel safe: all three take nothing until they complete.
        tokio::select! {
            punted = packets.next() => {
                link.deliver(punted).unwrap_or_else(|reason| punt.count_drop(reason));
                continue;
            }
            () = link.forward_replies(punt) => {
                tokio::task::consume_budget().await;
                continue;
            }
            _ = ticker.tick() => {}
        }
        let (inputs, has_changed) = context.inputs(&mut seen);
        let Ok((router, node)) = plan::locate(&inputs.valid, &site.router, &site.node) else {
            continue;
        };
        if has_changed {
            let services = Arc::new(HostServices::compile(router, node, &inputs.topology));
            link.services = Arc::clone(&services);
            packets.set_filter(move |candidate| services.verdict(candidate));
            if let Err(error) = host_interfaces::delete_others(&node.device_interfaces).await {
                tracing::warn!("{error:#}");
            }
        }
        if has_changed || clock.now() >= next_repair {
            repair(node, &mut link, status).await;
            let listeners = listeners::check(&link.services, has_hooks);
            status.send_modify(|status| status.listeners = listeners);
            next_repair = clock.now() + REPAIR_INTERVAL;
        }
    }
}

async fn repair(node: &Node, link: &mut ServiceLink, status: &watch::Sender<Status>) {
    let mut errors = ensure_interfaces(node).await;
    if let Err(error) = link.ensure().await {
        errors.insert(service_link::DEVICE.to_owned(), format!("{error:#}"));
    }
    if !errors.is_empty() && errors != status.get().device_errors {
        tracing::error!(?errors, "cannot configure a link to Linux; retrying");
    }
    status.send_modify(|status| {
        status.device_errors = errors;
        status.web_addresses = link.web_addresses();
    });
}

/// Returns the errors by device name.
async fn ensure_interfaces(node: &Node) -> BTreeMap<String, String> {
    let mut errors = BTreeMap::new();
    for device in &node.device_interfaces {
        if let Some(name) = &device.host_device
            && let Err(error) = host_interfaces::ensure(device).await
        {
            errors.insert(name.clone(), format!("{error:#}"));
        }
    }
    errors
}
