//! Connects the `multicast` crate to the configuration, the data plane, pimd and the peer.

use std::sync::Arc;
use std::time::Duration;

use ::multicast::{Family, Output, Router, Snapshot};
use forwarding::model::plan::Topology;
use forwarding::{PuntService, Punted, Subscription};
use parking_lot::Mutex;
use runtime::{Clock, Shutdown, watch};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use types::{DropReason, GroupId};
use wire::Frame;
use wire::membership::Message;

use crate::configuration::running::RunningConfig;
use crate::peer::rpc::{PeerClient, Request};
use crate::plan;
use crate::roles::Roles;

/// The polling interval of the IGMP and MLD timers. Forwarding after a takeover does not wait for a tick.
const TICK: Duration = Duration::from_millis(20);
/// The polling interval while multicast is not configured.
const IDLE_TICK: Duration = Duration::from_millis(500);
const MESSAGES_PER_TICK: usize = 512;
const PIMD_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum delay between two snapshots to the peer. Without changes, the next one waits a further `SNAPSHOT_INTERVAL`.
const SNAPSHOT_GAP: Duration = Duration::from_millis(50);
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The multicast state, which the peer's snapshots and status queries also use. Packets never take the lock.
pub(crate) type Multicast = Arc<Mutex<Router>>;

pub(crate) struct MulticastTask {
    pub(crate) router: Multicast,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) peer: PeerClient,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) routing: watch::Receiver<crate::routing::RoutingSnapshot>,
}

impl MulticastTask {
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let changed = Notify::new();
        // Only the shutdown branch completes.
        tokio::select! {
            () = self.serve(&changed) => {}
            () = self.replicate(&changed) => {}
            () = self.poll_pimd() => {}
            () = shutdown.requested() => {}
        }
    }

    async fn serve(&self, changed: &Notify) {
        let (punt, mut running) = (self.data_plane.punt(), self.running.clone());
        let mut messages = punt.subscribe(PuntService::Membership);
        let mut applied = None;
        loop {
            // The topology also changes with devices and leases.
            let topology = punt.topology();
            if !applied
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it, &topology))
            {
                self.configure(&topology, &messages);
                applied = Some(topology);
            }
            for punted in std::iter::from_fn(|| messages.try_next()).take(MESSAGES_PER_TICK) {
                if let Err(reason) = self.receive(&punted) {
                    punt.count_drop(reason);
                }
            }
            self.tick(changed);
            let is_idle = self.router.lock().table().plan.is_empty();
            // Cancel safe: both branches only wait.
            tokio::select! {
                Ok(()) = running.changed() => applied = None,
                () = sleep(if is_idle { IDLE_TICK } else { TICK }) => {}
            }
        }
    }

    fn configure(&self, topology: &Topology, messages: &Subscription) {
        let valid = Arc::clone(&self.running.get().valid);
        let router = valid.router(&self.peer.site.router);
        let plan = Arc::new(
            router
                .map(|it| plan::multicast::compile(valid.authority(), it, topology))
                .unwrap_or_default(),
        );
        self.router
            .lock()
            .configure(Arc::clone(&plan), self.clock.now());
        messages.set_filter(move |it| {
            plan.links
                .contains_key(&(it.interface.giid, Family::of(it.ip.src)))
                .into()
        });
    }

    fn receive(&self, punted: &Punted) -> Result<(), DropReason> {
        let Frame::Ip(ip) = wire::packet::parse(&punted.frame)? else {
            return Err(DropReason::Malformed);
        };
        let message = Message::parse(&punted.frame, &ip)?;
        self.router
            .lock()
            .receive(punted.interface, ip.src, &message, self.clock.now())
    }

    fn tick(&self, changed: &Notify) {
        let (punt, now) = (self.data_plane.punt(), self.clock.now());
        let runs_pim = self.roles.gates().of(GroupId::First).role().is_some();
        let mut router = self.router.lock();
        router.set_roles(
            |it| punt.is_active(it) && self.roles.is_active(),
            runs_pim,
            now,
        );
        for output in router.poll(now) {
            match output {
                Output::Send(interface, frame) => punt.send_frame(interface, &frame),
                Output::ToPimd(interface, frame) => punt.send_to_frr(interface, frame),
                Output::Install(table) => {
                    self.data_plane.routes().publish_multicast(table);
                    changed.notify_one();
                }
            }
        }
    }

    /// Sends snapshots of the multicast state to the peer. Each is complete, so the next one repairs a lost message or
    /// a peer restart.
    async fn replicate(&self, changed: &Notify) {
        loop {
            let _or_elapsed = timeout(SNAPSHOT_INTERVAL, changed.notified()).await;
            let snapshot = self.router.lock().snapshot(self.clock.now());
            if snapshot != Snapshot::default()
                && let Err(error) = self
                    .peer
                    .call::<()>(Request::Multicast(snapshot), PEER_TIMEOUT)
                    .await
            {
                tracing::debug!(?error, "cannot send the multicast state to the peer");
            }
            sleep(SNAPSHOT_GAP).await;
        }
    }

    async fn poll_pimd(&self) {
        loop {
            let (started, process) = (self.clock.now(), self.pimd_process());
            let home = self.routing.get().stack.as_ref().map(|it| it.home.clone());
            let state = match process.and(home) {
                Some(home) => frr::pim_state(&home).await,
                None => None,
            };
            // Discard the result if pimd restarted meanwhile: its empty table is not a withdrawal of routes.
            let observed = process
                .zip(state)
                .filter(|_| process == self.pimd_process());
            let now = self.clock.now();
            self.router.lock().observe_pimd(observed, now);
            // A large table is read less often.
            sleep(((now - started) * 4).clamp(PIMD_POLL_INTERVAL, PIMD_POLL_INTERVAL * 8)).await;
        }
    }

    fn pimd_process(&self) -> Option<u32> {
        let view = self.routing.get();
        let (process, _) = view
            .stack
            .as_ref()?
            .status
            .daemons
            .get(&frr::Daemon::Pim)?
            .running?;
        Some(process)
    }
}
