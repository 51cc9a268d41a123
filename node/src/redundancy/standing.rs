//! Tells a heartbeat thread that has heard no other router whether this node has traffic, and whether the cluster
//! connection shows the peer in the active role. See [`vrrp::Standing`].

use std::time::Duration;

use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::peer::status_message;
use context::roles::switchover::GroupRole;
use raft::Cluster;
use runtime::actor::Event;
use runtime::{Actor, Clock};
use types::{Instant, NodeId};
use vrrp::{GroupStatus, Standing};

const TRAFFIC_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The peer sends a status message every second.
const MAX_PEER_REPORT_AGE: Duration = Duration::from_secs(2);

/// The actor of one redundancy group. It has no timer once the node is established.
pub(crate) struct StandingObserver {
    pub(crate) site: NodeIdentity,
    pub(crate) group: GroupRole,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) inputs: WatchedInputs,
    /// The packets that the group's interfaces had accepted at the last sample.
    pub(crate) accepted_packets: u64,
    pub(crate) sample_at: Option<Instant>,
}

impl Actor for StandingObserver {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        self.sample_at
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let status = self.group.vrrp_handle.status();
        if status.standing == Standing::Established {
            self.sample_at = None;
            return;
        }
        if let Some(peer) = self.serving_peer(now) {
            self.group.vrrp_handle.report_serving_peer(peer);
        }
        if self.sample_at.is_none_or(|at| at <= now) {
            self.sample_at = Some(self.clock.next_tick(TRAFFIC_SAMPLE_INTERVAL));
            let accepted = self.count_accepted_packets(&status);
            if accepted > std::mem::replace(&mut self.accepted_packets, accepted) {
                self.group.vrrp_handle.report_second_with_traffic();
            }
        }
    }
}

impl StandingObserver {
    /// The peer, if it has recorded the role and still reports it. An unproven node records none, so two of them never
    /// wait for each other.
    fn serving_peer(&self, now: Instant) -> Option<NodeId> {
        let peer = self.site.peer()?.id;
        let recorded = self.cluster.control.state().active_role(&self.group.name)?;
        let (report, at) = status_message::latest_report_if_new(&self.cluster.state, peer, None)?;
        let is_active = report.facts.active.is_some() && now < at + MAX_PEER_REPORT_AGE;
        (is_active && recorded.node == peer).then_some(peer)
    }

    /// Received packets prove that a port forwards. Sent ones do not, nor do dropped frames such as a switch's BPDUs.
    fn count_accepted_packets(&self, status: &GroupStatus) -> u64 {
        let all = self.data_plane.interfaces().list().into_iter();
        let ours = all.filter(|it| status.interfaces().any(|giid| giid == it.giid));
        ours.map(|it| it.traffic.rx_packets.saturating_sub(it.traffic.rx_drops))
            .sum()
    }
}
