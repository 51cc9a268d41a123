//! Tells the data plane which interfaces with peer paths have lost their carrier.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use forwarding::InterfaceRole;
use runtime::actor::{Actor, Event};
use types::{Giid, Instant};

/// How long the paths of a shared interface stay up without a carrier while the other node has all its links. That node
/// takes over or lends its link in this time, so that no session has to leave its path.
const FAILOVER_WAIT: Duration = Duration::from_millis(900);
/// The interval between checks during that wait. The other node's links have no change notification.
const POLL_INTERVAL_WHILE_WAITING: Duration = Duration::from_millis(20);
/// The interval between checks while a shared interface has no carrier, because the use of the other node's link can
/// start or end without a notification.
const POLL_INTERVAL_WITHOUT_CARRIER: Duration = Duration::from_millis(250);

/// The actor that takes peer paths down as soon as the kernel reports a lost carrier.
pub(crate) struct PathCarrierWatcher {
    data_plane: forwarding::Handle,
    roles: GroupRoles,
    inputs: WatchedInputs,
    /// Since when each interface that this node must serve has had no carrier.
    lost_at: BTreeMap<Giid, Instant>,
    poll_at: Option<Instant>,
}

impl PathCarrierWatcher {
    /// Creates the actor. `link_events` signals each change of a Linux device.
    pub(crate) fn new(
        data_plane: forwarding::Handle,
        roles: GroupRoles,
        link_events: WatchedInputs,
    ) -> Self {
        Self {
            inputs: link_events
                .with(roles.subscribe_to_changes())
                .with(data_plane.topology_changes()),
            data_plane,
            roles,
            lost_at: BTreeMap::new(),
            poll_at: None,
        }
    }

    fn other_node_has_all_links(&self) -> bool {
        let status = self.roles.first_group_status();
        let other = status.and_then(|it| it.peer);
        self.roles.is_peer_reachable() && other.is_some_and(|it| it.links_down() == 0)
    }
}

impl Actor for PathCarrierWatcher {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_at
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let paths = self.data_plane.peer_paths();
        let watched = paths.interfaces_with_adjacencies();
        let interfaces = (!watched.is_empty()).then(|| self.data_plane.interfaces().list());
        let interfaces = interfaces.into_iter().flatten();
        let former = std::mem::take(&mut self.lost_at);
        let (mut failed, mut pause) = (BTreeSet::new(), None);
        for interface in interfaces.filter(|it| !it.link.oper_up && watched.contains(&it.giid)) {
            match interface.role {
                InterfaceRole::Unshared => {
                    failed.insert(interface.giid);
                }
                InterfaceRole::Active => {
                    let lost_at = former.get(&interface.giid).copied().unwrap_or(now);
                    self.lost_at.insert(interface.giid, lost_at);
                    if now < lost_at + FAILOVER_WAIT && self.other_node_has_all_links() {
                        pause = Some(POLL_INTERVAL_WHILE_WAITING);
                    } else {
                        failed.insert(interface.giid);
                        pause.get_or_insert(POLL_INTERVAL_WITHOUT_CARRIER);
                    }
                }
                InterfaceRole::ViaPeer => {
                    pause.get_or_insert(POLL_INTERVAL_WITHOUT_CARRIER);
                }
                InterfaceRole::Standby | InterfaceRole::ServingPeer => {}
            }
        }
        paths.set_interfaces_without_carrier(failed);
        self.poll_at = pause.map(|it| now + it);
    }
}
