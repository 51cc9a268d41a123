//! Tests of dynamic routes and routing protocol packets.

use std::sync::Arc;

use fib::{Fib, Origin, Path, Target};
use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, Stage};
use forwarding::{Outcome, Routing, Speaker};
use types::{DropReason, Giid, MacAddr};

use crate::support::frames::Build;
use crate::support::{
    Bench, EXTERNAL, LAN, LAN_VIRTUAL, SERVER, SERVER_MAC, WAN, WAN_VIRTUAL, from_client,
    from_server, source_port,
};

const FAR: &str = "198.18.0.7";
const ALL_ROUTERS: MacAddr = MacAddr([1, 0, 0x5e, 0, 0, 5]);
const SYN: u8 = 2;
const OSPF: u8 = 89;

#[test]
fn a_session_waits_for_its_route_and_goes_on_with_its_port() {
    let mut bench = Bench::active();
    assert_eq!(ask(&mut bench), Err(DropReason::NoRoute));
    learn(&mut bench, &["198.18.0.0/15"]);
    assert_eq!(ask(&mut bench), Ok(Outcome::Sent));
    let port = source_port(&bench.only_sent().1);
    learn(&mut bench, &[]);
    assert_eq!(ask(&mut bench), Err(DropReason::NoRoute));
    assert_eq!(
        (bench.only_sent().0, bench.sessions()),
        (LAN, 1),
        "the client is told"
    );
    learn(&mut bench, &["198.18.0.0/24"]);
    assert_eq!(ask(&mut bench), Ok(Outcome::Sent));
    assert_eq!(source_port(&bench.only_sent().1), port);
}

#[test]
fn routes_that_never_rest_keep_no_session_from_following() {
    let mut bench = Bench::active();
    learn(&mut bench, &["198.18.0.0/15"]);
    for service in 1..=1_000 {
        let question = from_client(FAR).udp(40_000, service, b"question");
        assert_eq!(bench.receive(LAN, question), Ok(Outcome::Sent));
    }
    for prefix in ["198.19.0.0/24", "198.19.1.0/24"].repeat(2) {
        learn(&mut bench, &[prefix]);
        let due = bench.shards[0].revalidation_due().unwrap();
        bench.advance(due.saturating_since(bench.now));
        bench.shards[0].revalidate_some(&mut bench.out);
    }
    assert_eq!(bench.counters[0].modified.get(), 1_000);
    assert!(
        bench.shards[0].revalidation_due().is_some(),
        "the first ones are asked again"
    );
}

#[test]
fn the_stack_hears_its_neighbours_and_nobody_else() {
    let mut bench = speaking();
    let stranger = Build::new(SERVER_MAC, WAN_VIRTUAL, "203.0.113.66", EXTERNAL);
    let hello = |src| Build::new(SERVER_MAC, ALL_ROUTERS, src, "224.0.0.5").ip(OSPF, &[2; 44]);
    let through = Build::new(SERVER_MAC, WAN_VIRTUAL, SERVER, "192.0.2.9");
    let forged = Build::new(SERVER_MAC, LAN_VIRTUAL, SERVER, EXTERNAL);
    for (port, frame, is_heard) in [
        (WAN, from_server().tcp((50_000, 179), SYN, 1, 0, b""), true),
        (WAN, from_server().tcp((179, 50_000), 0x12, 1, 1, b""), true),
        (WAN, hello(SERVER), true),
        (WAN, from_server().tcp((50_000, 22), SYN, 1, 0, b""), false),
        (WAN, from_server().udp(50_000, 3784, &[0; 24]), false),
        (WAN, stranger.tcp((50_000, 179), SYN, 1, 0, b""), false),
        (WAN, through.tcp((50_000, 179), SYN, 1, 0, b""), false),
        (LAN, hello("192.0.2.9"), false),
        (LAN, forged.tcp((50_000, 179), SYN, 1, 0, b""), false),
    ] {
        let _whatever = bench.receive(port, frame.clone());
        assert_eq!(bench.out.punted.pop().is_some(), is_heard, "{frame:?}");
    }
}

#[test]
fn the_stack_speaks_as_the_virtual_router_and_not_a_word_after_the_role_has_gone() {
    let mut bench = speaking();
    let from_twin = |dst| Build::new(MacAddr::TWIN, MacAddr::TWIN, EXTERNAL, dst).ttl(1);
    for (frame, mac) in [
        (
            from_twin(SERVER).tcp((50_000, 179), SYN, 1, 0, b""),
            SERVER_MAC,
        ),
        (from_twin("224.0.0.5").ip(OSPF, &[2; 44]), ALL_ROUTERS),
    ] {
        assert_eq!(say(&mut bench, frame.clone()), Ok(Outcome::Sent));
        assert_eq!(
            bench.only_sent(),
            (WAN, [&mac.0, &WAN_VIRTUAL.0, &frame[12..]].concat())
        );
    }
    let unknown = from_twin("203.0.113.77").tcp((50_000, 179), SYN, 1, 0, b"");
    assert_eq!(say(&mut bench, unknown.clone()), Ok(Outcome::Waiting));
    bench.linger();
    assert_eq!(say(&mut bench, unknown), Err(DropReason::Standby));
}

pub(crate) fn speaking() -> Bench {
    let mut bench = Bench::active();
    let speaker = Speaker {
        bgp: [SERVER.parse().unwrap()].into(),
        ospf: [Giid(2)].into(),
        ..Speaker::default()
    };
    bench.shared.routing.store(Arc::new(Routing {
        next_hops: Arc::default(),
        fib: Fib::default(),
        speaker: Some(Arc::new(speaker)),
    }));
    bench.begin();
    bench
}

fn say(bench: &mut Bench, mut frame: Vec<u8>) -> Result<Outcome, DropReason> {
    let input = InputFrame {
        ingress: WAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: Stage::Spoken,
    };
    bench.shards[0].process(input, &mut bench.out)
}

/// From now on these lead to the server, and nothing else is learnt.
fn learn(bench: &mut Bench, prefixes: &[&str]) {
    let mut fib = Fib::default();
    for prefix in prefixes {
        let target = Target::hop(Giid(2), SERVER.parse().ok());
        fib.offer(prefix.parse().unwrap(), Path::new(Origin::Bgp, 20, target));
    }
    bench.shared.routing.store(Arc::new(Routing {
        next_hops: Arc::default(),
        fib,
        speaker: None,
    }));
    bench.begin();
    bench.sent();
}

fn ask(bench: &mut Bench) -> Result<Outcome, DropReason> {
    bench.receive(LAN, from_client(FAR).udp(40_000, 53, b"question"))
}
