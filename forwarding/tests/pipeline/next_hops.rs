//! Routes and sessions when a next hop dies.

use std::sync::Arc;

use forwarding::{NextHopLiveness, Routing};
use types::{Giid, Hop};

use crate::support::plan::fib_with_routes;
use crate::support::{DMZ_HOST, DMZ_MAC, LAN, SERVER, SERVER_MAC, TestBench, frame_from_client};

#[test]
fn dead_next_hop_is_replaced_only_by_a_route_for_the_same_prefix() {
    for (backup, expected) in [("198.18.0.0/16", DMZ_MAC), ("0.0.0.0/0", SERVER_MAC)] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            plan.fib = Arc::new(fib_with_routes(&[("198.18.0.0/16", 2, SERVER)]));
        });
        let frame = frame_from_client("198.18.0.9").udp(40_000, 5060, b"x");
        assert_eq!(
            bench.assert_forwarded(LAN, frame.clone())[..6],
            SERVER_MAC.0
        );
        let next_hops = Arc::new(NextHopLiveness {
            dead_gateways: [Hop {
                interface: Giid(2),
                neighbor: SERVER.parse().unwrap(),
            }]
            .into(),
            live_routes: fib_with_routes(&[(backup, 3, DMZ_HOST)]),
            ..NextHopLiveness::default()
        });
        bench.shared.routing.store(Arc::new(Routing {
            next_hops,
            ..Routing::default()
        }));
        bench.start_batch();
        assert_eq!(bench.assert_forwarded(LAN, frame)[..6], expected.0);
    }
}
