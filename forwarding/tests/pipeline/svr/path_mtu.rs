//! Tests of paths that silently drop large packets.

use types::DropReason;
use wire::Payload;
use wire::icmp::ReceivedErrorKind;

use super::sites::SiteSettings;
use super::world::{
    ACK, SYN, TestNetwork, client_segment, client_to_server, parse_ip_packet, single_frame,
};
use crate::support::TestBench;

/// Makes the first path drop packets over `to_hub` and `to_branch` bytes, and waits for the next probes.
fn limit_first_path(world: &mut TestNetwork, to_hub: usize, to_branch: usize) {
    world.drop_filter = Box::new(move |it| {
        let mtu = if it.to_hub { to_hub } else { to_branch };
        !it.is_on_spare_path && parse_ip_packet(&it.frame).ip_len() > mtu
    });
    world.run_for_ms(22_000);
}

fn probed_mtus(bench: &TestBench) -> Vec<Option<u16>> {
    let peers = bench.shared.svr_peers.load();
    peers.paths.iter().map(|it| it.state.probed_mtu).collect()
}

fn syn_with_mss(mss: u16) -> Vec<u8> {
    let [high, low] = mss.to_be_bytes();
    // Move the data offset behind the payload, and lower the window by as much, so that the checksum stays valid.
    let mut frame = client_segment(40_000, SYN, &[2, 4, high, low]);
    frame[46] += 0x10;
    frame[48] -= 0x10;
    frame
}

/// Sends a full-sized segment, and returns the MTU in the error that the client gets.
fn mtu_reported_to_client(world: &mut TestNetwork) -> u32 {
    let segment = client_to_server()
        .dont_fragment()
        .tcp((40_000, 443), ACK, 100, 900, &[1; 1_460]);
    assert!(world.send_from_client(segment).is_empty());
    let error = single_frame(std::mem::take(&mut world.received_by_client));
    match parse_ip_packet(&error).payload {
        Payload::IcmpError(wire::packet::IcmpError {
            kind: ReceivedErrorKind::TooBig { mtu },
            ..
        }) => mtu,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_router_measures_its_own_direction_and_follows_changes() {
    let mut world = TestNetwork::new(SiteSettings::default());
    assert_eq!(probed_mtus(&world.branch), [Some(1_500); 3]);
    limit_first_path(&mut world, 1_492, 1_400);
    assert_eq!(probed_mtus(&world.branch), [1_492, 1_492, 1_500].map(Some));
    assert_eq!(probed_mtus(&world.hub), [1_400, 1_400, 1_500].map(Some));
    limit_first_path(&mut world, 1_500, 1_500);
    assert_eq!(probed_mtus(&world.hub), [Some(1_500); 3]);
}

#[test]
fn probed_mtu_limits_encrypted_and_unencrypted_packets() {
    for (payload_secrets, expected) in [(vec![], 1_400), (vec!["one"], 1_332)] {
        let mut world = TestNetwork::new(SiteSettings {
            payload_secrets,
            ..SiteSettings::default()
        });
        limit_first_path(&mut world, 1_400, 1_400);
        world.connect(40_000);
        assert_eq!(mtu_reported_to_client(&mut world), expected);
        assert_eq!(world.branch.drop_count(DropReason::TooBig), 1);
        let data = vec![1; usize::try_from(expected).unwrap() - 40];
        single_frame(world.send_from_client(client_segment(40_000, ACK, &data)));
    }
}

#[test]
fn mss_of_an_unencrypted_connection_fits_the_smaller_direction() {
    for (to_hub, to_branch, mss) in [
        (1_500, 1_500, 1_460_u16),
        (1_400, 1_500, 1_360),
        (1_500, 1_300, 1_260),
    ] {
        let mut world = TestNetwork::new(SiteSettings::default());
        limit_first_path(&mut world, to_hub, to_branch);
        let arrived = single_frame(world.send_from_client(syn_with_mss(1_460)));
        assert!(arrived.ends_with(&mss.to_be_bytes()), "{arrived:02x?}");
    }
}
