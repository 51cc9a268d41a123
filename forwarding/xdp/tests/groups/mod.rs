//! Tests of a flow between two redundancy groups, of which this node is active for the first.

use types::{Epoch, EpochGate, GroupId, Instant};
use xdp::{Flow, FlowRedundancyGroups};

use crate::rig::{DEVICE_MAC, FastPathBench, VIRTUAL_MAC};
use crate::sample_udp_packet;

crate::rig::at_both_levels!(
    flow_needs_active_ingress_and_owner_groups_and_uses_no_standby_virtual_mac
);

fn flow_needs_active_ingress_and_owner_groups_and_uses_no_standby_virtual_mac(
    mut bench: FastPathBench,
) {
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let other = EpochGate::new_closed();
    let words = bench.control.epoch_fence(GroupId::Third, Instant::START);
    other.mirror_to_kernel(words.unwrap());
    let (active_group, standby_group) = (GroupId::First, GroupId::Third);
    for ([ingress, session_owner, egress], source) in [
        ([standby_group, active_group, active_group], None),
        ([active_group, standby_group, active_group], None),
        (
            [active_group, active_group, standby_group],
            Some(DEVICE_MAC),
        ),
    ] {
        let flow = Flow {
            redundancy_groups: FlowRedundancyGroups {
                ingress,
                session_owner,
                egress,
            },
            ..bench.make_flow(&frame, key, key)
        };
        bench.install_flow(&flow);
        let sent_as = |bench: &mut FastPathBench| {
            bench
                .forward_frame(&frame)
                .map(|frame| frame[6..12].to_vec())
        };
        other.close();
        assert_eq!(sent_as(&mut bench), source.map(|mac| mac.0.to_vec()));
        other.open(Epoch(0x301));
        assert_eq!(sent_as(&mut bench), Some(VIRTUAL_MAC.0.to_vec()));
    }
}
