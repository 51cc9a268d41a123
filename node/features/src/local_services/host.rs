//! Maintains the veth links between the data plane and the host's Linux, and carries the packets of host services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::valid::{HostServiceType, Node};
use context::identity::NodeIdentity;
use context::inputs::WatchedInputs;
use forwarding::{PuntService, Subscription};
use plan::host_services::HostServices;
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::Instant;

use super::inputs::{LocalServicesContext, LocalServicesStatus};
use super::service_link::{self, HostServiceVeth};
use super::{host_interfaces, listeners};

/// The interval at which the host links are checked and repaired. Other programs can change them: systemd-networkd
/// deletes foreign routing rules.
const LINUX_LINK_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Deletes the host links left by a crash, and creates the host interfaces before the data plane and the hooks need
/// them.
pub async fn recreate_links_to_linux(valid: &Valid, site: &NodeIdentity) {
    delete_links_to_linux().await;
    if let Ok((_, node)) = site.find_router_and_node(valid) {
        let _reported_by_the_actor = ensure_interfaces(node).await;
    }
}

async fn delete_links_to_linux() {
    let results = [
        service_link::delete_service_link().await,
        host_interfaces::delete_unconfigured(&[]).await,
    ];
    for error in results.into_iter().filter_map(Result::err) {
        tracing::warn!("{error:#}");
    }
}

pub(super) struct LinuxLinkActor {
    context: LocalServicesContext,
    has_hooks: bool,
    status: watch::Sender<LocalServicesStatus>,
    plan_changes: WatchedInputs,
    packets: Subscription,
    link: HostServiceVeth,
    /// When the host links are next checked; `None` without host services and host interfaces.
    repair_at: Option<Instant>,
}

impl Actor for LinuxLinkActor {
    /// A wake-up: the configuration or the data plane's topology has changed.
    type Message = ();

    /// Waits for a change of configuration or topology, and carries the packets of host services meanwhile.
    async fn receive(&mut self) -> Option<()> {
        let punt = &self.context.punt;
        let mut plan_changed = std::pin::pin!(self.plan_changes.changed());
        loop {
            // Cancel safe: no branch consumes input until it completes.
            tokio::select! {
                punted = self.packets.next() => {
                    self.link.deliver_to_host_service(punted).unwrap_or_else(|reason| punt.count_drop(reason));
                }
                () = self.link.forward_replies(punt) => tokio::task::consume_budget().await,
                _ = &mut plan_changed => return Some(()),
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.repair_at
    }

    async fn handle(&mut self, event: Event<()>, _: Instant) {
        let (site, running) = (&self.context.site, self.context.running.get());
        self.repair_at = None;
        let Ok((router, node)) = site.find_router_and_node(&running.valid) else {
            return;
        };
        if event != Event::Deadline {
            let topology = self.context.punt.topology();
            let services = Arc::new(HostServices::compile(router, node, &topology));
            self.link.services = Arc::clone(&services);
            self.packets
                .set_filter(move |candidate| services.punt_verdict(candidate));
            let devices = &node.device_interfaces;
            if let Err(error) = host_interfaces::delete_unconfigured(devices).await {
                tracing::warn!("{error:#}");
            }
        }
        self.ensure_links_and_publish_status(node).await;
    }

    async fn stop(self) {
        drop(self);
        delete_links_to_linux().await;
    }
}

impl LinuxLinkActor {
    pub(super) fn new(
        context: LocalServicesContext,
        has_hooks: bool,
        status: watch::Sender<LocalServicesStatus>,
    ) -> Self {
        Self {
            has_hooks,
            status,
            plan_changes: context.config_and_topology_changes(),
            packets: context.punt.subscribe_to_local_packets(PuntService::Host),
            link: HostServiceVeth::default(),
            repair_at: None,
            context,
        }
    }

    async fn ensure_links_and_publish_status(&mut self, node: &Node) {
        let mut errors = ensure_interfaces(node).await;
        if let Err(error) = self.link.ensure_veth_pair().await {
            errors.insert(
                service_link::VETH_LINUX_END.to_owned(),
                format!("{error:#}"),
            );
        }
        let before = self.status.get();
        if !errors.is_empty() && errors != before.device_errors {
            tracing::error!(?errors, "cannot configure a link to Linux; retrying");
        }
        let listeners = listeners::check_listeners(&self.link.services, self.has_hooks);
        let mut devices = node.device_interfaces.iter();
        let is_used = !errors.is_empty()
            || !listeners.is_empty()
            || self.link.services.addresses().next().is_some()
            || devices.any(|it| it.host_veth_name.is_some());
        self.repair_at = is_used.then(|| self.context.clock.next_tick(LINUX_LINK_CHECK_INTERVAL));
        self.status.send_if_modified(|status| {
            let new = LocalServicesStatus {
                listeners,
                device_errors: errors,
                web_addresses: self.link.addresses_of(HostServiceType::Web),
                snmp_addresses: self
                    .link
                    .addresses_of(HostServiceType::Snmp)
                    .into_keys()
                    .collect(),
                ..status.clone()
            };
            std::mem::replace(status, new) != *status
        });
    }
}

/// Creates or repairs the host interfaces of `node`. Returns the errors by device name.
async fn ensure_interfaces(node: &Node) -> BTreeMap<String, String> {
    let mut errors = BTreeMap::new();
    for device in &node.device_interfaces {
        if let Some(name) = &device.host_veth_name
            && let Err(error) = host_interfaces::ensure_host_interface(device).await
        {
            errors.insert(name.clone(), format!("{error:#}"));
        }
    }
    errors
}
