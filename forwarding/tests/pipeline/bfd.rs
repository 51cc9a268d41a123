//! Tests of the BFD packets of BGP and OSPF neighbours.

use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{Outcome, PuntService};
use types::{DropReason, MacAddr};

use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT_MAC, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN,
    WAN_VIRTUAL_MAC, frame_from_client, frame_from_server,
};

const LOOPBACK: &str = "198.18.0.1";
const CONTROL_PACKET: [u8; 24] = [0; 24];

fn send_to_server(
    bench: &mut TestBench,
    stage: PipelineStage,
    source: &str,
    port: u16,
) -> Result<Outcome, DropReason> {
    let mac = MacAddr::PUNT_INTERFACE;
    let mut frame = FrameBuilder::new(mac, mac, source, SERVER).udp(50_000, port, &CONTROL_PACKET);
    let input = InputFrame {
        // The route selects the interface of a multihop packet.
        ingress: if port == 4784 { LAN } else { WAN },
        frame: &mut frame,
        offload: Offload::None,
        stage,
    };
    bench.shards[0].process(input, &mut bench.outbox)
}

#[test]
fn bfd_packets_leave_from_the_virtual_mac_without_frr_and_only_while_active() {
    let sessions = [(SOURCE_NAT_IP, 3784), (LOOPBACK, 3784), (LOOPBACK, 4784)];
    let mut bench = TestBench::active();
    for (source, port) in sessions {
        let outcome = send_to_server(&mut bench, PipelineStage::Bfd, source, port);
        let (egress, frame) = bench.take_single_sent_frame();
        assert_eq!((outcome, egress), (Ok(Outcome::Sent), WAN));
        assert!(frame.starts_with(&[SERVER_MAC.0, WAN_VIRTUAL_MAC.0].concat()));
    }
    bench.start_draining();
    for (source, port) in sessions {
        let outcome = send_to_server(&mut bench, PipelineStage::Bfd, source, port);
        assert_eq!(outcome, Err(DropReason::Standby));
    }
}

#[test]
fn bfd_packets_of_frr_are_not_sent() {
    let mut bench = crate::routing::bench_with_bgp_and_ospf();
    let outcome = send_to_server(&mut bench, PipelineStage::FromFrr, SOURCE_NAT_IP, 3784);
    assert_eq!(outcome, Ok(Outcome::Consumed));
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn bfd_packets_of_a_neighbour_are_punted_unless_spoofed_and_others_are_forwarded() {
    let mut bench = TestBench::active();
    let mut sessions = bench.shared.punt_dispatcher.subscribe(PuntService::Bfd);
    sessions.set_filter(|it| (it.ip.src.to_string() == SERVER).into());
    let genuine = frame_from_server().udp(50_000, 4784, &CONTROL_PACKET);
    assert_eq!(bench.receive(WAN, genuine.clone()), Ok(Outcome::Consumed));
    assert_eq!(sessions.try_next().unwrap().frame, genuine);
    let spoofed = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP);
    assert_eq!(
        bench.receive(LAN, spoofed.udp(50_000, 4784, &CONTROL_PACKET)),
        Err(DropReason::MartianSource)
    );
    let transit = frame_from_client(SERVER).udp(50_000, 4784, &CONTROL_PACKET);
    assert_eq!(bench.receive(LAN, transit), Ok(Outcome::Sent));
    assert!(sessions.try_next().is_none());
}
