//! Tests of the DSCP and the queue mark.

use std::cell::RefCell;
use std::process::Command;

use proptest::prelude::*;
use types::shaping::{LinkDirection, Marking, Priority, QueueMark};
use types::{Endpoint, FlowKey, GroupId};
use wire::packet::{Frame, parse};
use xdp::{AttachMode, Flow};

use crate::naive::{PacketSpec, any_packet_and_nat_endpoints};
use crate::rig::{
    FastPathBench, bias_toward_typical_packet, expected_output, proptest_runner, translated_key,
};
use crate::sample_udp_packet;

crate::rig::at_both_levels!(dscp_is_set_as_by_a_session_processor);

fn dscp_is_set_as_by_a_session_processor(bench: FastPathBench) {
    let bench = RefCell::new(bench);
    let case = |((spec, src, dst), dscp): ((PacketSpec, Endpoint, Endpoint), u8)| {
        let mut bench = bench.borrow_mut();
        let spec = bias_toward_typical_packet(spec, 1);
        let (mut frame, key) = (spec.frame(), spec.key());
        let flow = Flow {
            marking: Marking::new(Priority::Low, Some(dscp)),
            ..bench.make_flow(&frame, key, translated_key(&key, src, dst))
        };
        bench.install_flow(&flow);
        let sent = bench.forward_frame(&frame);
        bench.evict_flow(&key);
        if let Ok(Frame::Ip(mut ip)) = parse(&frame) {
            wire::rewrite::set_dscp(&mut frame, &mut ip, dscp).unwrap();
        }
        prop_assert_eq!(sent, expected_output(&frame, &flow.egress_key));
        Ok(())
    };
    proptest_runner(1_000)
        .run(&(any_packet_and_nat_endpoints(), 0..64_u8), case)
        .unwrap();
}

fn shape(bench: &mut FastPathBench, direction: LinkDirection) -> QueueMark {
    let mut marks = [QueueMark::NONE; 2];
    marks[direction as usize] = QueueMark::of_queue(21, direction);
    bench
        .program
        .interfaces
        .set_queue_marks(bench.device, marks)
        .unwrap();
    marks[direction as usize]
}

fn run(script: &str) {
    assert!(
        Command::new("sh")
            .args(["-ec", script])
            .status()
            .unwrap()
            .success(),
        "{script}"
    );
}

#[test]
fn xdp_passes_on_an_offloaded_flow_once_it_is_shaped() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    bench.install_flow(&bench.make_flow(&frame, key, key));
    assert!(bench.forward_frame(&frame).is_some());
    for direction in [LinkDirection::Upload, LinkDirection::Download] {
        shape(&mut bench, direction);
        assert_eq!(bench.forward_frame(&frame), None);
    }
}

#[test]
fn shaping_and_capture_start_and_stop_independently() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    bench.install_flow(&bench.make_flow(&frame, key, key));
    let mark = shape(&mut bench, LinkDirection::Upload);
    let interfaces = &mut bench.program.interfaces;
    let other = interfaces
        .add(bench.device.ifindex(), types::VlanId(7))
        .unwrap();
    interfaces.set_queue_marks(other, [mark; 2]).unwrap();
    interfaces.remove(other);
    let mut capture = bench.program.capture().unwrap();
    capture.stop();
    assert_eq!(bench.forward_frame(&frame), None);

    let accept_all = [6, 0, 0, 0, 255, 255, 0, 0];
    capture.start(&[accept_all], None, 128).unwrap();
    bench
        .program
        .interfaces
        .set_queue_marks(bench.device, [QueueMark::NONE; 2])
        .unwrap();
    assert!(bench.forward_frame(&frame).is_some());
    capture.stop();
    assert!(bench.forward_frame(&frame).is_some());
    let mut directions = Vec::new();
    capture.read(|it| directions.push(it.is_outbound));
    assert_eq!(directions, [false, true]);
}

#[test]
fn tc_sets_the_same_mark_as_a_session_processor() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    run("tc qdisc replace dev tap0 clsact");
    for addresses in [
        [
            "192.0.2.10",
            "203.0.113.11",
            "198.51.100.12",
            "198.18.7.213",
        ],
        [
            "2001:db8:1::10",
            "2001:db8:2::11",
            "2001:db8:3::12",
            "2001:db8:4:5:6:7:8:9",
        ],
    ] {
        let [src, dst, new_src, new_dst] =
            addresses.map(|it| Endpoint::new(it.parse().unwrap(), 5_000));
        let spec = PacketSpec {
            src,
            dst,
            ..sample_udp_packet()
        };
        let (frame, key) = (spec.frame(), spec.key());
        bench.install_flow(&Flow {
            marking: Marking::new(Priority::High, None),
            ..bench.make_flow(
                &frame,
                key,
                FlowKey {
                    src: new_src,
                    dst: new_dst,
                    ..key
                },
            )
        });
        for (direction, host) in [
            (LinkDirection::Upload, src),
            (LinkDirection::Download, new_dst),
        ] {
            let QueueMark(mark) = shape(&mut bench, direction)
                .with_host(host.ip)
                .with_priority(Priority::High)
                .with_fence(GroupId::First)
                .with_device(bench.device.ifindex());
            // The filter drops frames with this mark.
            run(&format!(
                "tc filter replace dev tap0 egress pref 1 handle 1 bpf da \
                 bytecode '4,32 0 0 4294963220,21 0 1 {mark},6 0 0 2,6 0 0 0'"
            ));
            let (sent, received) = bench.tap.as_ref().unwrap().inject([0; 10], &frame);
            assert_eq!((sent.len(), received), (0, 0), "{direction:?} of {host:?}");
        }
        bench
            .program
            .interfaces
            .set_queue_marks(bench.device, [QueueMark::NONE; 2])
            .unwrap();
        assert!(bench.forward_frame(&frame).is_some());
    }
}

#[test]
fn queue_fence_passes_the_frames_of_an_active_node() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    run("tc qdisc replace dev tap0 clsact");
    bench.program.attach_queue_fence("tap0", 1).unwrap();
    shape(&mut bench, LinkDirection::Upload);
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    bench.install_flow(&bench.make_flow(&frame, key, key));
    assert!(bench.forward_frame(&frame).is_some());
}
