//! The actor of a WireGuard tunnel.
//!
//! The standby's device has the private key, the peers and their last endpoints, but no keepalives, and the data plane
//! gives it no packets. At a takeover, the first packet for a peer starts a handshake even before this actor does.

mod backend;
mod device;
pub mod dump;
mod handshakes;
mod peer;
mod peers;
mod probe;
mod settings;
mod tool;

use std::io;

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use runtime::actor::{Actor, Event};
use types::Instant;

use self::backend::Backend;
pub(crate) use self::backend::missing_program;
use self::device::Device;
use crate::links::{Links, OUTER_ADDRESSES};
use crate::{Desired, NodeFault, TunnelContext, TunnelStatus};

const TICK: Duration = Duration::from_secs(1);
/// The shortest pause before a sample that a peer's timer requires.
const MIN_SAMPLE_DELAY: Duration = Duration::from_millis(50);

/// What wakes a [`WireGuardActor`], besides its deadline.
#[derive(Debug)]
pub enum Wakeup {
    /// The desired state has changed.
    Desired,
    /// A handshake message has arrived.
    Handshake,
    /// `wireguard-go` has exited.
    DaemonExit,
}

/// Runs one WireGuard tunnel on this node.
pub struct WireGuardActor {
    context: TunnelContext,
    desired: Arc<Desired>,
    backend: Backend,
    /// `Some` while the device has the configuration of `desired`.
    device: Option<Device>,
    links: Option<Links>,
    fault: Option<NodeFault>,
    deadline: Option<Instant>,
}

impl WireGuardActor {
    /// Creates the actor. Its first event creates the namespace and the devices.
    pub fn new(context: TunnelContext) -> Self {
        let desired = context.desired.get();
        Self {
            backend: Backend::new(&desired.tunnel.name, context.clock),
            context,
            desired,
            device: None,
            links: None,
            fault: None,
            deadline: None,
        }
    }

    /// Creates the links if necessary, and then a configured device.
    async fn start(&mut self, now: Instant) -> io::Result<()> {
        let links = match &mut self.links {
            Some(links) => links,
            absent @ None => absent.insert(Links::create(&self.desired.tunnel).await?),
        };
        links
            .reconcile(self.desired.tunnel.mtu, &OUTER_ADDRESSES)
            .await?;
        if let Some(fault) = missing_program() {
            self.fault = Some(fault);
        } else if self.backend.next_start_at().is_some_and(|at| at <= now) {
            self.backend.start(links).await?;
            let mut device = Device::open(links).await?;
            device.configure(links, &self.desired, now).await?;
            (self.device, self.fault) = (Some(device), None);
        }
        Ok(())
    }

    /// Handles one event. After an error, the device's configuration is unknown.
    async fn step(&mut self, event: &Event<Wakeup>, now: Instant) -> io::Result<()> {
        let latest = self.context.desired.get_and_mark_seen();
        let previous = std::mem::replace(&mut self.desired, latest);
        let (Some(links), Some(device)) = (&mut self.links, &mut self.device) else {
            return self.start(now).await;
        };
        self.backend.check_running()?;
        if !Arc::ptr_eq(&previous, &self.desired) {
            device.configure(links, &self.desired, now).await?;
        }
        if matches!(event, Event::Message(Wakeup::Handshake)) {
            device.schedule_handshake_sample(now);
        }
        let mtu = self.desired.tunnel.mtu;
        let is_sample_due =
            matches!(event, Event::Deadline) && device.take_due_sample(links, now).await;
        if !is_sample_due && previous.tunnel.mtu == mtu {
            return Ok(());
        }
        let repaired = links.reconcile(mtu, &OUTER_ADDRESSES).await;
        self.fault = repaired.err().as_ref().map(fault_for);
        match tool::show(links.namespace()).await {
            // A sample from just after a takeover must not be taken for activity of the standby.
            Ok(_)
                if !device.peers.is_active() && self.context.desired.has_changed() == Ok(true) =>
            {
                Ok(())
            }
            Ok(dump) => device.observe(links, dump, self.context.clock.now()).await,
            Err(error) if !self.backend.is_kernel() && tool::is_device_failure(&error) => {
                Err(error)
            }
            // The device keeps forwarding, as long as it exists.
            Err(error) => {
                self.fault = Some(fault_for(&error));
                links.join(tool::DEVICE).await
            }
        }
    }

    fn schedule(&mut self, event: &Event<Wakeup>) {
        let clock = self.context.clock;
        let now = clock.now();
        let urgent = match &self.device {
            Some(_) if self.fault.is_some() => None,
            Some(device) => device
                .next_deadline()
                .map(|it| it.max(now + MIN_SAMPLE_DELAY)),
            None => self.backend.next_start_at().filter(|it| *it > now),
        };
        let pending = self.deadline.filter(|_| !matches!(event, Event::Deadline));
        self.deadline = [urgent, pending, Some(clock.next_tick(TICK))]
            .into_iter()
            .flatten()
            .min();
    }
}

fn fault_for(error: &io::Error) -> NodeFault {
    missing_program().unwrap_or_else(|| NodeFault::Failed(error.to_string()))
}

impl Actor for WireGuardActor {
    type Message = Wakeup;

    async fn receive(&mut self) -> Option<Wakeup> {
        let handshake = OptionFuture::from(self.device.as_ref().map(Device::wait_for_handshake));
        // All branches are cancel safe.
        tokio::select! {
            changed = self.context.desired.changed() => changed.ok().map(|()| Wakeup::Desired),
            () = self.backend.wait_for_exit() => Some(Wakeup::DaemonExit),
            Some(()) = handshake => Some(Wakeup::Handshake),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    async fn handle(&mut self, event: Event<Wakeup>, now: Instant) {
        let previous = Arc::clone(&self.desired);
        if let Err(error) = self.step(&event, now).await {
            // The device may still admit a removed peer, so it is replaced.
            (self.device, self.fault) = (None, Some(fault_for(&error)));
            if let Some(links) = &self.links {
                self.backend.stop(links, &error).await;
            }
        }
        self.schedule(&event);
        let device = self.device.as_ref();
        let status = TunnelStatus {
            activation: self.desired.activation,
            is_ready: device.is_some() && self.fault.is_none(),
            implementation: device.map_or("", |_| self.backend.name()),
            fault: self.fault.clone(),
            peers: device.map_or_default(|it| it.peers.status()),
            ..TunnelStatus::default()
        };
        if previous.tunnel != self.desired.tunnel || *self.context.status.get() != status {
            self.context.status.send(status);
        }
    }

    async fn stop(self) {
        drop(self.backend);
        if let Some(links) = self.links {
            links.delete().await;
        }
    }
}
