//! Tests that evicted flows return their counters, singly and in bulk.

use std::collections::HashSet;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use types::FlowKey;
use xdp::FlowUsage;

use crate::naive::any_packet_spec;
use crate::rig::{FastPathBench, bias_toward_typical_packet, expected_output, proptest_runner};

/// Generates a frame and its key for each of `count` distinct flows, of both address families, that the fast path can
/// forward.
fn forwardable_frames(count: usize) -> Vec<(Vec<u8>, FlowKey)> {
    let (mut runner, mut seen) = (proptest_runner(1), HashSet::new());
    let specs =
        std::iter::repeat_with(|| any_packet_spec().new_tree(&mut runner).unwrap().current());
    specs
        .map(|spec| bias_toward_typical_packet(spec, 1))
        .map(|spec| (spec.frame(), spec.key()))
        .filter(|(frame, key)| expected_output(frame, key).is_some() && seen.insert(*key))
        .take(count)
        .collect()
}

#[test]
fn eviction_returns_each_flows_counters_and_leaves_other_flows() {
    // The counts cover single evictions, one bulk run, and a bulk run with a remainder.
    for count in [1, 15, 16, 48, 60] {
        let mut bench = FastPathBench::new();
        let samples = forwardable_frames(count + 1);
        for (number, (frame, key)) in samples.iter().enumerate() {
            bench.install_flow(&bench.make_flow(frame, *key, *key));
            for _ in 0..number {
                assert!(bench.forward_frame(frame).is_some());
            }
        }
        let ((stays, _), leave) = samples.split_first().unwrap();
        let named: Vec<_> = leave.iter().map(|(_, key)| (bench.device, *key)).collect();

        let taken = bench.flows.take(&named);
        let packets: Vec<_> = taken.iter().map(|it| it.packets).collect();
        assert_eq!(packets, (1..).take(count).collect::<Vec<u64>>());
        for usage in taken {
            assert!(usage.bytes >= usage.packets * 28 && usage.bytes % usage.packets == 0);
            assert!(usage.idle_time.unwrap().as_secs() < 60);
        }
        assert!(bench.forward_frame(stays).is_some());
        assert!(
            leave
                .iter()
                .all(|(frame, _)| bench.forward_frame(frame).is_none())
        );
        assert_eq!(bench.flows.take(&named), vec![FlowUsage::default(); count]);

        // Pending insertions are written before the eviction.
        for (frame, key) in leave {
            bench.flows.put(&bench.make_flow(frame, *key, *key));
        }
        assert_eq!(bench.flows.take(&named), vec![FlowUsage::default(); count]);
        bench.flows.flush().unwrap();
        assert!(
            leave
                .iter()
                .all(|(frame, _)| bench.forward_frame(frame).is_none())
        );
    }
}

#[test]
fn growing_the_maps_keeps_flows_and_counters_and_raises_the_capacity() {
    let mut bench = FastPathBench::new();
    let samples = forwardable_frames(400);
    let (early, late) = samples.split_at(60);
    for (frame, key) in early {
        bench.install_flow(&bench.make_flow(frame, *key, *key));
        assert!(bench.forward_frame(frame).is_some());
    }
    let put_late = |bench: &mut FastPathBench| {
        for (frame, key) in late {
            bench.flows.put(&bench.make_flow(frame, *key, *key));
        }
        bench.flows.flush()
    };
    assert!(put_late(&mut bench).is_err());

    // The last two tables consist of several maps.
    for capacity in [1_024, 1 << 18, 1 << 19] {
        bench.program.flow_writer().grow([capacity; 2]).unwrap();
        put_late(&mut bench).unwrap();
    }
    assert!(
        samples
            .iter()
            .all(|(frame, _)| bench.forward_frame(frame).is_some())
    );
    let named: Vec<_> = early.iter().map(|(_, key)| (bench.device, *key)).collect();
    assert!(bench.flows.take(&named).iter().all(|it| it.packets == 2));
}

#[test]
fn a_flow_that_is_evicted_while_the_maps_grow_stays_evicted() {
    let mut bench = FastPathBench::new();
    let (samples, grower) = (forwardable_frames(60), bench.program.flow_writer());
    let named: Vec<_> = samples
        .iter()
        .map(|(_, key)| (bench.device, *key))
        .collect();
    let growing = std::thread::spawn(move || (65..100).try_for_each(|it| grower.grow([it; 2])));
    while !growing.is_finished() {
        for (frame, key) in &samples {
            bench.install_flow(&bench.make_flow(frame, *key, *key));
        }
        // A packet may miss its flow while the flow is being moved to the larger map.
        let forwarded = samples
            .iter()
            .map(|(frame, _)| u64::from(bench.forward_frame(frame).is_some()));
        let forwarded: Vec<_> = forwarded.collect();
        let (taken, removed) = named.split_at(30);
        for (usage, packets) in bench.flows.take(taken).iter().zip(forwarded) {
            assert!(usage.packets <= packets);
        }
        for (_, key) in removed {
            bench.evict_flow(key);
        }
        assert!(
            samples
                .iter()
                .all(|(frame, _)| bench.forward_frame(frame).is_none())
        );
    }
    growing.join().unwrap().unwrap();
}
