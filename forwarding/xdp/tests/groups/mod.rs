//! A flow between two redundancy groups, of which this node has the first.

use types::{Epoch, EpochGate, GroupId, Instant};
use xdp::{Flow, Groups};

use crate::rig::{Bench, DEVICES, OURS};
use crate::sample;

crate::rig::at_both_levels!(
    a_flow_is_repeated_where_it_comes_in_and_is_owned_and_shows_no_foreign_address
);

fn a_flow_is_repeated_where_it_comes_in_and_is_owned_and_shows_no_foreign_address(
    mut bench: Bench,
) {
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let other = EpochGate::closed();
    let words = bench.control.gate(GroupId::Third, Instant::START);
    other.copy_to(words.unwrap());
    let (ours, theirs) = (GroupId::First, GroupId::Third);
    for ([ingress, owner, egress], source) in [
        ([theirs, ours, ours], None),
        ([ours, theirs, ours], None),
        ([ours, ours, theirs], Some(DEVICES)),
    ] {
        let flow = Flow {
            groups: Groups {
                ingress,
                owner,
                egress,
            },
            ..bench.flow(&frame, key, key)
        };
        bench.teach(&flow);
        let sent_as = |bench: &mut Bench| bench.run(&frame).map(|frame| frame[6..12].to_vec());
        other.close();
        assert_eq!(sent_as(&mut bench), source.map(|mac| mac.0.to_vec()));
        other.open(Epoch(0x301));
        assert_eq!(sent_as(&mut bench), Some(OURS.0.to_vec()));
    }
}
