//! What this node did → film, control group, state group.

use ha::Timeline;
use runtime::mailbox::mailbox;
use runtime::{Mailbox, Outlet, Subsystem};
use tokio::sync::watch;
use types::Instant;

use super::Parts;
use crate::chronicle::Chronicler;
use crate::film::Scene;
use crate::port_blocks::PortBlocks;
use crate::replicate::Replicate;
use crate::takeover::{self, Takeover};
use crate::trace::Trace;

/// Claims for port blocks that wait; more than one an address is never needed.
const CLAIMS: usize = 16;

/// Starts what listens to the data plane and to the heartbeat thread.
pub(super) fn start(
    parts: &Parts,
    (packets, traces): (Mailbox<forwarding::Event>, Outlet<Trace>),
    roles: Mailbox<vrrp::Event>,
    (film, films): (Outlet<Scene>, watch::Receiver<Timeline>),
    subsystem: &mut Subsystem,
) {
    let node = parts.process.node;
    let (claims, claimed) = mailbox(CLAIMS);
    let replicate = Replicate {
        events: packets,
        cluster: parts.cluster.clone(),
        clock: parts.clock,
        film: film.clone(),
        claims,
        traces,
        next_trace: Instant::START,
        refuses: false,
    };
    subsystem.spawn("replicate", replicate.run());
    let port_blocks = PortBlocks {
        site: parts.site.clone(),
        clock: parts.clock,
        cluster: parts.cluster.clone(),
        data_plane: parts.data_plane.clone(),
        short: claimed,
        ahead: std::collections::BTreeMap::new(),
    };
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn("port blocks", async move {
        // With its handle of the data plane it would keep `replicate` waiting for events. Cancel safe: the next life claims
        // what it needs.
        tokio::select! {
            () = port_blocks.run() => {}
            () = shutdown.requested() => {}
        }
    });
    if let Some((group, redundancy)) = &parts.redundancy {
        let (role_sender, role) = watch::channel(None);
        let takeover = Takeover {
            site: parts.site.clone(),
            clock: parts.clock,
            redundancy: redundancy.clone(),
            control: parts.cluster.control.clone(),
            events: roles,
            data_plane: parts.data_plane.clone(),
            film,
            role: role_sender,
        };
        subsystem.spawn("takeover", takeover.run());
        let control = parts.cluster.control.clone();
        let chronicler = Chronicler {
            node,
            group: group.clone(),
            control: control.clone(),
            clock: parts.clock,
            films,
        };
        subsystem.spawn("chronicle", chronicler.run());
        let recording = takeover::record_roles(node, group.clone(), control, parts.clock, role);
        subsystem.spawn("roles", recording);
    }
}
