//! Router advertisements, host services, host interfaces and hooks.
//!
//! They have threads of their own, so their traffic cannot occupy the threads that run Raft and carry FRR's packets.

mod address_hooks;
mod address_map;
mod advertise;
mod faults;
mod hook_network;
mod hook_process;
mod hook_schedule;
mod hooks;
mod host;
mod host_interfaces;
mod inputs;
mod ipv6_uplink;
mod listeners;
pub(crate) mod netlink;
pub(crate) mod service_link;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use config::bootstrap::{Hook, HookEvent};
use context::faults::FaultCheck;
use context::roles::GroupRoles;
use context::{Feature, Setup};
pub use host::recreate_links_to_linux;
use inputs::LocalServicesContext;
pub use inputs::LocalServicesStatus;
use runtime::{Subsystem, watch};
pub use service_link::VETH_LINUX_END;
use types::Giid;

use crate::routing::RoutingSnapshot;
use crate::uplinks::PrefixLifetimes;

#[derive(Clone)]
pub struct LocalServices {
    roles: GroupRoles,
    status: watch::Receiver<LocalServicesStatus>,
}

impl LocalServices {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        routing: watch::Receiver<RoutingSnapshot>,
        prefix_lifetimes: watch::Receiver<BTreeMap<Giid, PrefixLifetimes>>,
    ) -> anyhow::Result<Self> {
        let node = setup.node;
        let context = LocalServicesContext {
            site: node.identity.clone(),
            clock: node.clock,
            punt: node.data_plane.punt(),
            roles: node.roles.clone(),
            running: node.running_config.clone(),
            prefix_lifetimes,
        };
        let status = start_threads(
            context,
            routing,
            node.bootstrap.hooks.clone(),
            setup.subsystem,
        )?;
        Ok(Self {
            roles: node.roles.clone(),
            status,
        })
    }

    pub fn get(&self) -> Arc<LocalServicesStatus> {
        self.status.get()
    }

    pub fn watch(&self) -> watch::Receiver<LocalServicesStatus> {
        self.status.clone()
    }
}

impl Feature for LocalServices {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }
}

fn start_threads(
    context: LocalServicesContext,
    routing: watch::Receiver<RoutingSnapshot>,
    hooks: Vec<Hook>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<LocalServicesStatus>> {
    let (status, shown) = watch::channel(LocalServicesStatus::default());
    let (hooks, for_addresses): (Vec<_>, Vec<_>) = hooks
        .into_iter()
        .partition(|it| it.event == HookEvent::Role);
    if !for_addresses.is_empty() {
        address_hooks::start(
            context.clone(),
            routing.clone(),
            for_addresses,
            status.clone(),
            subsystem,
        )?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (actors, clock) = (subsystem.actors(), context.clock);
    let run = move |shutdown: runtime::Shutdown| {
        // The devices exist until the last hook has run.
        let devices = Subsystem::default();
        let host = host::LinuxLinkActor::new(context.clone(), !hooks.is_empty(), status.clone());
        let host = actors.run("host links", clock, host, devices.shutdown());
        let advertisers = advertise::RouterAdvertActor::new(context.clone(), routing);
        let stop = shutdown.clone();
        let advertisers = actors.run("router advertisements", clock, advertisers, stop);
        let hooks = hooks::HookRunner::new(&context, hooks, status);
        let hooks = async {
            actors.run("hooks", clock, hooks, shutdown).await;
            drop(devices);
        };
        runtime.block_on(async { tokio::join!(hooks, advertisers, host) });
    };
    subsystem
        .spawn_thread("local-services", run)
        .context("cannot start the local services thread")?;
    Ok(shown)
}
