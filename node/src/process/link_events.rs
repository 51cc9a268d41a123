//! Notifies other actors of the kernel's changes of links, addresses and forwarding sysctls.

use std::io;

use nix::libc;
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, TokioSocket};
use runtime::actor::Event;
use runtime::{Actor, Clock, Subsystem, watch};
use types::Instant;

const NETLINK_GROUPS: [u32; 5] = [
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_IPV4_NETCONF,
    libc::RTNLGRP_IPV6_NETCONF,
];

/// The actor that turns netlink link and address events into notifications. It discards their content; subscribers
/// query the devices themselves.
pub(crate) struct LinkWatcher {
    socket: TokioSocket,
    changes: watch::Sender<()>,
}

impl LinkWatcher {
    /// Starts the netlink watcher, and returns a channel that signals each link or address change.
    pub(crate) fn start(
        clock: Clock,
        subsystem: &mut Subsystem,
    ) -> io::Result<watch::Receiver<()>> {
        let socket = TokioSocket::new(libc::NETLINK_ROUTE)?;
        socket.socket_ref().bind_auto()?;
        for group in NETLINK_GROUPS {
            socket.socket_ref().add_membership(group)?;
        }
        let (changes, receiver) = watch::channel(());
        subsystem.spawn_actor("link-events", clock, Self { socket, changes });
        Ok(receiver)
    }
}

impl Actor for LinkWatcher {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        // An error means that the socket's queue has overflowed, so something has changed too.
        let _event_or_overflow = self.socket.recv_from_full().await;
        Some(())
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        self.changes.send(());
    }
}
