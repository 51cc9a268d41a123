//! Tests of VLAN matching and tag rewriting.

use std::cell::{Cell, RefCell};

use proptest::prelude::*;
use types::VlanId;
use xdp::{AttachMode, Flow, InterfaceSlot, NextHop};

use crate::naive::any_packet_and_nat_endpoints;
use crate::rig::{
    FastPathBench, at_both_levels, bias_toward_typical_packet, expected_output, next_hop_via,
    proptest_runner, translated_key,
};
use crate::sample_udp_packet;

at_both_levels!(
    tags_are_pushed_popped_and_rewritten,
    a_flow_matches_only_in_its_vlan
);

const CUSTOMER_TAG_TPID: u16 = 0x8100;
const SERVICE_TAG_TPID: u16 = 0x88a8;

pub(crate) fn add_vlan(bench: &mut FastPathBench, vlan: u16) -> InterfaceSlot {
    let interfaces = &mut bench.program.interfaces;
    let place = interfaces
        .add(bench.device.ifindex(), VlanId(vlan))
        .unwrap();
    interfaces.enable_hooks(place, [AttachMode::Driver, AttachMode::Tc]);
    place
}

/// Returns `frame` with `words` inserted before its `EtherType` field.
fn insert_tags(frame: &[u8], words: &[u16]) -> Vec<u8> {
    let mut frame = frame.to_vec();
    frame.splice(12..12, words.iter().flat_map(|it| it.to_be_bytes()));
    frame
}

/// Returns `frame` with the VLAN tag `tci`, as a data-plane port would send it.
pub(crate) fn with_vlan_tag(frame: &[u8], tci: u16) -> Vec<u8> {
    let mut out = Vec::new();
    wire::vlan::push(&mut out, frame, VlanId(tci));
    out
}

fn tags_are_pushed_popped_and_rewritten(mut bench: FastPathBench) {
    let places = prop::sample::select([0, 1, 10, 4094].map(|it| add_vlan(&mut bench, it)).to_vec());
    let (bench, forwarded) = (RefCell::new(bench), Cell::new(0));
    let cases = (
        any_packet_and_nat_endpoints(),
        places.clone(),
        places,
        0..16_u16,
        0..40_usize,
    );
    let result = proptest_runner(3_000).run(
        &cases,
        |((spec, src, dst), ingress, egress, priority, trailer)| {
            let bench = &mut *bench.borrow_mut();
            let spec = bias_toward_typical_packet(spec, 1);
            let (frame, key) = ([spec.frame(), vec![0xaa; trailer]].concat(), spec.key());
            let egress_key = translated_key(&key, src, dst);
            bench.device = ingress;
            bench
                .next_hops
                .set(bench.next_hop_slot, Some(next_hop_via(egress, 1500)));
            bench.install_flow(&bench.make_flow(&frame, key, egress_key));
            let sent =
                bench.forward_frame(&with_vlan_tag(&frame, priority << 12 | ingress.vlan().0));
            bench.evict_flow(&key);
            forwarded.set(forwarded.get() + u32::from(sent.is_some()));
            prop_assert_eq!(
                sent,
                expected_output(&frame, &egress_key).map(|it| with_vlan_tag(&it, egress.vlan().0))
            );
            Ok(())
        },
    );
    result.unwrap();
    assert!(forwarded.get() > 2_000, "{forwarded:?}");
}

fn a_flow_matches_only_in_its_vlan(mut bench: FastPathBench) {
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let [native, ten, twenty] = [0, 10, 20].map(|it| add_vlan(&mut bench, it));
    bench
        .next_hops
        .set(bench.next_hop_slot, Some(next_hop_via(twenty, 1500)));
    for ingress in [native, ten] {
        bench.device = ingress;
        bench.install_flow(&bench.make_flow(&frame, key, key));
        for (tags, interface) in [
            (&[][..], Some(native)),
            (&[CUSTOMER_TAG_TPID, 0], Some(native)),
            (&[CUSTOMER_TAG_TPID, 10], Some(ten)),
            (&[CUSTOMER_TAG_TPID, 0xe00a], Some(ten)),
            (&[CUSTOMER_TAG_TPID, 20], None),
            (&[CUSTOMER_TAG_TPID, 4095], None),
            (&[SERVICE_TAG_TPID, 0], None),
            (&[SERVICE_TAG_TPID, 10], None),
            (&[SERVICE_TAG_TPID, 10, CUSTOMER_TAG_TPID, 10], None),
            (&[CUSTOMER_TAG_TPID, 0, CUSTOMER_TAG_TPID, 10], None),
            (&[CUSTOMER_TAG_TPID, 10, CUSTOMER_TAG_TPID, 0], None),
            (&[CUSTOMER_TAG_TPID, 10, CUSTOMER_TAG_TPID, 10], None),
        ] {
            let sent = bench.forward_frame(&insert_tags(&frame, tags));
            assert_eq!(sent.is_some(), interface == Some(ingress), "{tags:x?}");
        }
        bench.evict_flow(&key);
    }
    let counted = [native, ten, twenty].map(|it| bench.program.interfaces.traffic(it).unwrap());
    assert_eq!(
        counted.map(|it| (it.rx_packets, it.tx_packets)),
        [(2, 0), (2, 0), (0, 4)]
    );
}

#[test]
fn xdp_redirects_only_if_its_hook_is_enabled_and_the_cpu_is_allowed() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let ingress = add_vlan(&mut bench, 0);
    bench.install_flow(&Flow {
        ingress,
        ..bench.make_flow(&frame, key, key)
    });
    for (mode, xdp_redirect_cpu_limit, is_redirected) in [
        (AttachMode::Driver, u16::MAX, true),
        (AttachMode::Driver, 0, false),
        (AttachMode::Generic, 0, true),
        (AttachMode::Tc, u16::MAX, false),
    ] {
        bench.program.interfaces.enable_hooks(ingress, [mode]);
        bench.next_hops.set(
            bench.next_hop_slot,
            Some(NextHop {
                xdp_redirect_cpu_limit,
                ..next_hop_via(ingress, 1500)
            }),
        );
        assert_eq!(
            bench.forward_frame(&frame).is_some(),
            is_redirected,
            "{mode:?} {xdp_redirect_cpu_limit}"
        );
    }
    assert_eq!(
        bench
            .flows
            .flow_counters(ingress, &key)
            .unwrap()
            .unwrap()
            .packets,
        2
    );
}
