//! Fuzzes the round trip of signed and unsigned heartbeats.

use std::time::Duration;

use super::shared::take_array;
use types::{Epoch, NodeId, PeerState};
use wire::heartbeat::{Codec, HeartbeatFields, VERSION};

/// The offset of the cluster ID, which follows version, node, state, priority and interval.
const CLUSTER_ID_OFFSET: usize = 8;

/// Fuzzes the heartbeat codec with one input.
pub fn run(data: &[u8]) {
    let mut data = data;
    let Some([choice]) = take_array(&mut data) else {
        return;
    };
    let open = Codec::new("cluster", "group", None);
    let signed = Codec::new("cluster", "group", Some([choice; 32]));
    let _refused = open.decode(data);
    // A fuzzer cannot guess a signature: no input at all may pass as signed.
    assert!(signed.decode(data).is_err());

    // Insert the right version and cluster ID, or parsing would stop there.
    let mut bytes = data.to_vec();
    let mut sample = Vec::new();
    open.encode(&sample_heartbeat(), &mut sample);
    if let (Some(version), Some(sample)) = (
        bytes.first_mut(),
        sample.get(CLUSTER_ID_OFFSET..CLUSTER_ID_OFFSET + 8),
    ) {
        *version = VERSION;
        if let Some(cluster) = bytes.get_mut(CLUSTER_ID_OFFSET..CLUSTER_ID_OFFSET + 8) {
            cluster.copy_from_slice(sample);
        }
    }
    if let Ok(received) = open.decode(&bytes) {
        let mut again = Vec::new();
        signed.encode(&received, &mut again);
        assert_eq!(signed.decode(&again).as_ref(), Ok(&received));
        open.encode(&received, &mut again);
        assert_eq!(open.decode(&again), Ok(received));
    }
}

/// A heartbeat that is encoded only to obtain the cluster ID.
fn sample_heartbeat() -> HeartbeatFields {
    HeartbeatFields {
        node: NodeId(1),
        state: PeerState::Backup,
        priority: 100,
        priority_penalty: 0,
        switchover_reason: None,
        epoch: Epoch(1),
        interval: Duration::from_millis(1),
        incarnation: 1,
        sequence: 1,
        sent_at_ns: 1,
        echo: None,
        vrrp_sources: Vec::new(),
    }
}
