//! Fuzzes the DNS forwarder's filter. The same bytes serve as a message in each of its four paths, and as a frame.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use dhcp::{DnsTrafficFilter, GeneratedFrame, Plan};
use types::{DropReason, Giid, Instant, MacAddr};

type MacAndSocketAddr = (MacAddr, SocketAddrV4);

const NOW: Instant = Instant::START;
const LAN: Giid = Giid(1);
const CLIENT: MacAndSocketAddr = endpoint(100, 5_000);
const GATEWAY: MacAndSocketAddr = endpoint(1, 53);
const QUERY_SOURCE: MacAndSocketAddr = endpoint(254, 40_000);
const RESOLVER: MacAndSocketAddr = endpoint(253, 53);
/// The offset of the DNS message in a frame with Ethernet, IPv4 and UDP headers.
const MESSAGE_OFFSET: usize = 42;
const MAX_MESSAGE_LEN: usize = 9_000;
/// The QR bit in the third byte of a DNS message.
const RESPONSE_FLAG: u8 = 0x80;

/// Runs the filter on one fuzz input.
///
/// # Panics
/// If the filter violates one of its invariants.
pub fn run(data: &[u8]) {
    let data = data.get(..MAX_MESSAGE_LEN).unwrap_or(data);
    check_client_message(data);
    check_repeated_answer(data);

    let mut traffic = new_filter();
    for frame in [datagram(RESOLVER, QUERY_SOURCE, data), data.to_vec()] {
        let is_passed = traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW) == Ok(true);
        assert!(!is_passed || wire::packet::parse(&frame).is_ok());
    }
    for frame in [datagram(GATEWAY, CLIENT, data), data.to_vec()] {
        traffic.admit_frame_from_dnsmasq(&frame, NOW);
    }
    while let Some(GeneratedFrame::ToClient(frame) | GeneratedFrame::ToDnsmasq(frame)) =
        traffic.next_generated_frame(NOW + Duration::from_secs(1))
    {
        assert!(wire::packet::parse(&frame).is_ok());
    }
}

/// A client's message is dropped as malformed, answered at once, or kept unchanged until dnsmasq answers it.
fn check_client_message(message: &[u8]) {
    let (mut traffic, frame) = (new_filter(), datagram(CLIENT, GATEWAY, message));
    let flags = message.get(2).copied();
    match traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW) {
        Err(reason) => assert_eq!(reason, DropReason::DnsMalformed),
        Ok(false) => {
            let generated = traffic.next_generated_frame(NOW);
            let id = message.get(..2);
            let is_answer = |frame: &[u8]| frame.get(MESSAGE_OFFSET..MESSAGE_OFFSET + 2) == id;
            assert!(matches!(generated, Some(GeneratedFrame::ToClient(it)) if is_answer(&it)));
        }
        Ok(true) => {
            assert!(flags.is_some_and(|it| it & RESPONSE_FLAG == 0));
            let forwarded = datagram(QUERY_SOURCE, RESOLVER, message);
            assert!(traffic.admit_frame_from_dnsmasq(&forwarded, NOW));
            restart_dnsmasq(&mut traffic);
            let repeated = traffic.next_generated_frame(NOW);
            assert_eq!(repeated, Some(GeneratedFrame::ToDnsmasq(frame)));
            let mut answer = message.to_vec();
            if let Some(flags) = answer.get_mut(2) {
                *flags |= RESPONSE_FLAG;
            }
            assert!(traffic.admit_frame_from_dnsmasq(&datagram(GATEWAY, CLIENT, &answer), NOW));
        }
    }
    // Nothing is pending now. A name may point into the header, where the answer has other flags.
    restart_dnsmasq(&mut traffic);
    let may_be_compressed = message.iter().any(|it| *it >= 0xc0);
    assert!(traffic.next_generated_frame(NOW).is_none() || may_be_compressed);
}

/// If the filter repeats dnsmasq's answer to `message` for another ID, only the ID differs.
fn check_repeated_answer(message: &[u8]) {
    let (mut traffic, [high, low, flags, rest @ ..]) = (new_filter(), message) else {
        return;
    };
    let variant = |high: u8, flags: u8| [&[high, *low, flags], rest].concat();
    let ask = |traffic: &mut DnsTrafficFilter, high| {
        let frame = datagram(CLIENT, GATEWAY, &variant(high, *flags));
        traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW)
    };
    traffic.set_system_time(1_500);
    if ask(&mut traffic, *high) != Ok(true) {
        return;
    }
    let answer = variant(*high, flags | RESPONSE_FLAG);
    if traffic.admit_frame_from_dnsmasq(&datagram(GATEWAY, CLIENT, &answer), NOW)
        && ask(&mut traffic, !high) == Ok(false)
    {
        let (generated, expected) = (
            traffic.next_generated_frame(NOW),
            variant(!high, flags | RESPONSE_FLAG),
        );
        assert!(
            matches!(generated, Some(GeneratedFrame::ToClient(it)) if it.get(MESSAGE_OFFSET..) == Some(&expected))
        );
    }
}

fn new_filter() -> DnsTrafficFilter {
    let (mut traffic, mut plan) = (DnsTrafficFilter::default(), Plan::default());
    plan.resolvers = vec![(*RESOLVER.1.ip()).into(), [192, 0, 2, 252].into()];
    traffic.apply_plan(&plan, "192.0.2.10 desk.office.example desk\n");
    restart_dnsmasq(&mut traffic);
    traffic
}

fn restart_dnsmasq(traffic: &mut DnsTrafficFilter) {
    traffic.hold_input_for_start(150);
    traffic.resume_input(NOW);
}

const fn endpoint(host: u8, port: u16) -> MacAndSocketAddr {
    let address = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, host), port);
    (MacAddr([2, 0, 0, 0, 0, host]), address)
}

fn datagram(from: MacAndSocketAddr, to: MacAndSocketAddr, data: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    wire::build::udp_v4(&mut frame, from, to, data).unwrap();
    frame
}
