//! Starts and ends the actor of each configured tunnel, and publishes their state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::valid::Tunnel;
use context::NodeContext;
use context::inputs::WatchedInputs;
use futures::FutureExt as _;
use futures::future::select_all;
use runtime::Shutdown;
use runtime::actor::{Actor, Event};
use tokio::task::{JoinError, JoinSet};
use types::{Giid, Instant};

use super::Tunnels;
use super::instance::Instance;
use super::records::{ActiveNode, Records};

/// The interval for noticing a stalled actor or a start that takes too long.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct TunnelsActor {
    ctx: NodeContext,
    published: Tunnels,
    inputs: WatchedInputs,
    instances: BTreeMap<Giid, Instance>,
    tasks: JoinSet<Giid>,
    /// The tunnels whose task has not ended. Its successor must wait, because their devices have the same names.
    running_tasks: BTreeSet<Giid>,
    shutdown: Shutdown,
}

impl TunnelsActor {
    pub(super) fn new(published: Tunnels, shutdown: Shutdown) -> Self {
        let ctx = published.node.clone();
        Self {
            inputs: WatchedInputs::default()
                .with(ctx.roles.subscribe_to_changes())
                .with(ctx.data_plane.topology_changes())
                .with(ctx.data_plane.routing_changes())
                .with(published.peer_records.subscribe())
                .with(published.addresses.watch()),
            instances: BTreeMap::new(),
            tasks: JoinSet::new(),
            running_tasks: BTreeSet::new(),
            ctx,
            published,
            shutdown,
        }
    }

    fn start_and_end_instances(&mut self, tunnels: &[Tunnel]) {
        self.instances
            .retain(|_, instance| tunnels.iter().any(|it| instance.can_run(it)));
        for tunnel in tunnels {
            let giid = tunnel.giid;
            if !self.shutdown.is_requested() && self.running_tasks.insert(giid) {
                let (instance, task) =
                    Instance::new(tunnel, &self.published, self.shutdown.clone());
                self.tasks.spawn(task.map(move |()| giid));
                self.instances.insert(giid, instance);
            }
        }
    }

    fn publish_addresses(&self, tunnels: &[Tunnel]) {
        let (shared, is_configured) = (&self.published.addresses, |name: &String| {
            tunnels.iter().any(|it| it.name.as_str() == name)
        });
        if self.ctx.roles.is_active() && !shared.get().value.keys().all(is_configured) {
            shared.update(|all| all.retain(|name, _| is_configured(name)));
        }
        let all = shared.get();
        let clients = tunnels.iter().filter(|it| it.openvpn_client().is_some());
        let assigned = clients
            .filter_map(|it| Some((it.giid, all.value.get(it.name.as_str())?.get("")?.clone())));
        self.published
            .client_addresses
            .send_if_changed(assigned.collect());
    }

    fn update_and_publish(&mut self, tunnels: &[Tunnel], now: Instant) {
        let (mut records, mut readiness, mut down) =
            (Records::new(), BTreeMap::new(), BTreeSet::new());
        let (old, of_peer) = (
            self.published.records.get(),
            self.published.peer_records.get(),
        );
        for tunnel in tunnels {
            let Some(instance) = self.instances.get_mut(&tunnel.giid) else {
                continue;
            };
            let state = instance.update(&self.published, tunnel, of_peer.get(&tunnel.giid), now);
            let record = &instance.record;
            // A server's next user need not be listed.
            let is_open = tunnel.is_enabled && tunnel.remote_access().is_some();
            if record.is_down() && !is_open
                || record.active_node == ActiveNode::Local && state.fault.is_some()
            {
                down.insert(tunnel.giid);
            }
            records.insert(tunnel.giid, record.clone());
            readiness.insert(tunnel.giid, state);
        }
        self.publish_addresses(tunnels);
        let is_urgent = records.keys().ne(old.keys())
            || records
                .values()
                .zip(old.values())
                .any(|(a, b)| a.differs_in_state(b));
        if records.is_empty() {
            self.published.peer_records.send_if_changed(Records::new());
        }
        self.published.records.send(records);
        self.published.readiness.send_if_changed(readiness);
        self.published.down.send_if_changed(down);
        if is_urgent {
            self.published.urgent_changes.send(());
        }
    }
}

impl Actor for TunnelsActor {
    /// The end of a tunnel's task, or `None` if an input has changed.
    type Message = Option<Result<Giid, JoinError>>;

    async fn receive(&mut self) -> Option<Self::Message> {
        let has_tunnels = !self.instances.is_empty();
        // The copies leave the change unseen for `Instance::update`.
        let mut statuses: Vec<_> = self
            .instances
            .values()
            .map(|it| it.status.clone())
            .collect();
        let status_changed = async {
            select_all(statuses.iter_mut().map(|it| it.changed().boxed()))
                .await
                .0
        };
        // Cancel safe: no branch consumes input until it completes.
        tokio::select! {
            changed = self.ctx.running_config.changed() => changed.ok().map(|()| None),
            _ = self.inputs.changed(), if has_tunnels => Some(None),
            Ok(()) = status_changed, if has_tunnels => Some(None),
            Some(ended) = self.tasks.join_next() => Some(Some(ended)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        (!self.instances.is_empty()).then(|| self.ctx.clock.next_tick(CHECK_INTERVAL))
    }

    async fn handle(&mut self, event: Event<Self::Message>, now: Instant) {
        if let Event::Message(Some(ended)) = event {
            match ended.map_err(JoinError::try_into_panic) {
                Ok(giid) => {
                    self.running_tasks.remove(&giid);
                    self.instances.remove(&giid);
                }
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                Err(Err(_runtime_is_stopping)) => return,
            }
        }
        let running = self.ctx.running_config.get();
        let router = running.valid.router(&self.ctx.identity.router);
        let tunnels = router.map_or(&[][..], |it| &it.tunnels);
        self.start_and_end_instances(tunnels);
        self.update_and_publish(tunnels, now);
    }

    async fn stop(mut self) {
        self.instances.clear();
        while self.tasks.join_next().await.is_some() {}
    }
}
