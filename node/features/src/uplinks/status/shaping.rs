//! Reports the shaping queues of an uplink.

use proto::ops::ShapingQueue;
use types::Giid;

use crate::uplinks::Uplinks;

pub(super) fn shaping_queues(feature: &Uplinks, giid: Giid) -> Vec<ShapingQueue> {
    let queues = feature.node.data_plane.interfaces().shaping_queues();
    let of_uplink = queues.iter().filter(|it| it.interface == giid);
    of_uplink
        .map(|it| ShapingQueue {
            direction: it.direction.as_str().to_owned(),
            bits_per_second: it.bits_per_second,
            qdisc: it.qdisc.unwrap_or_default().to_owned(),
            sent_bytes: it.counters.sent_bytes.to_string(),
            sent_packets: it.counters.sent_packets,
            dropped_packets: it.counters.dropped_packets.into(),
            backlog_bytes: it.counters.backlog_bytes.into(),
            error: it.error.clone(),
        })
        .collect()
}
