//! Drives a router with messages and a simulated clock.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use session::policy::{Access, AccessRule, Scope};
use types::{DropReason, Giid, Instant, MacAddr};
use wire::membership::RecordKind::{self, Allow, Block, IsExclude, ToExclude, ToInclude};
use wire::membership::{Message, Record, Sender};

use crate::{
    Channel, Family, LinkPlan, Output, PimPlan, PimRoute, PimState, Plan, Router, Service,
};

const LAN: Giid = Giid(1);
const WAN: Giid = Giid(2);
const GROUP: IpAddr = IpAddr::V4(Ipv4Addr::new(233, 252, 0, 1));
const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 10));
const DENIED: u8 = 66;

fn host(number: u8) -> IpAddr {
    [192, 0, 2, number].into()
}

fn proxy() -> Plan {
    let sender = Sender {
        mac: MacAddr([2, 0, 0, 0, 0, 1]),
        ip: host(5),
    };
    let link = |is_upstream| LinkPlan {
        is_upstream,
        is_legacy: false,
        query_interval: Duration::from_secs(125),
        active: sender,
        standby: sender,
        subnets: vec!["192.0.2.5/24".parse().unwrap()],
    };
    let mut plan = Plan {
        links: [
            ((LAN, Family::V4), link(false)),
            ((WAN, Family::V4), link(true)),
        ]
        .into(),
        ..Plan::default()
    };
    let access = Access::new(
        vec![AccessRule {
            tenant: None,
            prefix: Some(host(DENIED).into()),
            allow: false,
        }],
        Scope::Public,
    );
    plan.services.insert(
        GROUP.into(),
        Service {
            name: "tv".into(),
            transports: Vec::new(),
            senders: access.clone(),
            receivers: access,
        },
    );
    plan
}

fn pim() -> Plan {
    let mut plan = proxy();
    plan.links.remove(&(WAN, Family::V4));
    plan.pim = Some(PimPlan {
        interfaces: [LAN, WAN].into(),
        ssm_ranges: vec![GROUP.into()],
        restart_time: Duration::from_secs(30),
    });
    plan
}

fn joined_by(neighbor: u8) -> PimState {
    let route = PimRoute {
        ingress: WAN,
        egress: [LAN].into(),
        is_registering: false,
    };
    PimState {
        routes: [(Channel::of(SOURCE, GROUP), route)].into(),
        neighbors: [(LAN, host(neighbor))].into(),
    }
}

#[derive(Default)]
struct Node {
    router: Router,
    now: Instant,
}

impl Node {
    fn new(plan: Plan, is_active: bool) -> Self {
        let mut node = Self::default();
        node.router.configure(Arc::new(plan), node.now);
        node.router.set_roles(|_| is_active, is_active, node.now);
        node
    }

    fn report(&mut self, from: u8, kind: RecordKind, sources: &[IpAddr]) -> Result<(), DropReason> {
        let message = Message::Report(vec![Record {
            kind,
            group: GROUP,
            sources: sources.into(),
        }]);
        self.router.receive(LAN, host(from), &message, self.now)
    }

    /// Polls at once, and then only at the deadlines. Returns the number of queries and the types of the records that were sent.
    fn run(&mut self, seconds: u32) -> (usize, Vec<RecordKind>) {
        let (mut queries, mut kinds) = (0, Vec::new());
        let end = self.now + Duration::from_secs(seconds.into());
        while self.now < end {
            for output in self.router.poll(self.now) {
                if let Output::Send(_, frame) | Output::ToPimd(_, frame) = output
                    && let wire::Frame::Ip(ip) = wire::packet::parse(&frame).unwrap()
                {
                    match Message::parse(&frame, &ip).unwrap() {
                        Message::Query { .. } => queries += 1,
                        Message::Report(records) => kinds.extend(records.iter().map(|it| it.kind)),
                    }
                }
            }
            let deadline = self.router.next_deadline().unwrap_or(end);
            self.now = deadline.max(self.now + Duration::from_millis(100)).min(end);
        }
        (queries, kinds)
    }

    fn forwards_after(&mut self, seconds: u32) -> bool {
        self.run(seconds);
        self.router
            .table()
            .lookup(SOURCE, GROUP)
            .is_some_and(|it| it.egress.contains(&LAN))
    }
}

#[test]
fn an_idle_router_waits_for_its_next_query_and_a_standby_for_nothing() {
    let query = Instant::START + Duration::from_secs(125) / 4;
    for (plan, is_active, deadline) in [
        (proxy(), true, Some(query)),
        (proxy(), false, None),
        (Plan::default(), true, None),
    ] {
        let mut node = Node::new(plan, is_active);
        node.run(1);
        assert_eq!(node.router.next_deadline(), deadline);
    }
}

#[test]
fn a_silent_member_expires_and_a_denied_host_cannot_end_it() {
    let mut node = Node::new(proxy(), true);
    node.report(10, ToExclude, &[]).unwrap();
    assert_eq!(
        node.report(DENIED, ToInclude, &[]),
        Err(DropReason::AccessDenied)
    );
    assert!(node.forwards_after(259));
    assert!(!node.forwards_after(2));
}

#[test]
fn the_upstream_membership_is_the_union_of_all_joins() {
    let mut node = Node::new(proxy(), true);
    node.report(10, Allow, &[SOURCE]).unwrap();
    assert_eq!(node.run(1), (1, vec![Allow; 2]));
    assert!(node.router.table().lookup(host(9), GROUP).is_none());
    node.report(11, ToExclude, &[]).unwrap();
    assert_eq!(node.run(1), (0, vec![ToExclude; 2]));
    node.report(11, ToInclude, &[SOURCE]).unwrap();
    assert_eq!(node.run(3), (2, [ToInclude, Allow].repeat(2)));
    node.report(10, Block, &[SOURCE]).unwrap();
    assert_eq!(node.run(3), (2, vec![Block; 2]));
}

#[test]
fn the_proxy_answers_queries_and_leaves_when_it_is_removed() {
    let mut node = Node::new(proxy(), true);
    node.report(10, ToExclude, &[]).unwrap();
    node.run(1);
    for group in [None, Some(GROUP)] {
        node.router
            .receive(
                WAN,
                SOURCE,
                &Message::Query {
                    group,
                    interval: None,
                },
                node.now,
            )
            .unwrap();
        assert_eq!(node.run(1).1, [IsExclude]);
    }
    node.router.configure(Arc::default(), node.now);
    assert_eq!(node.run(20).1, [ToInclude; 2]);
}

#[test]
fn only_a_lower_address_wins_the_querier_election() {
    for (other, queries) in [
        (host(4), 0),
        (host(6), 1),
        (Ipv4Addr::UNSPECIFIED.into(), 1),
    ] {
        let mut node = Node::new(proxy(), true);
        let query = Message::Query {
            group: None,
            interval: Some(Duration::from_secs(10)),
        };
        node.router.receive(LAN, other, &query, node.now).unwrap();
        assert_eq!(node.run(24).0, queries);
        assert_eq!(node.run(2).0, 1 - queries);
    }
}

#[test]
fn a_full_interface_still_refreshes_its_members() {
    let mut node = Node::new(proxy(), true);
    node.report(10, Allow, &[SOURCE]).unwrap();
    let many: Vec<_> = (0..1024_u16)
        .map(u16::to_be_bytes)
        .map(|[high, low]| IpAddr::from([198, 18, high, low]))
        .collect();
    assert_eq!(
        node.report(11, Allow, &many),
        Err(DropReason::MulticastLimit)
    );
    assert_eq!(node.report(10, Allow, &[SOURCE]), Ok(()));
    assert_eq!(node.run(5).1.len(), 2 * 1024);
}

#[test]
fn pim_routes_are_held_until_they_are_confirmed_or_time_out() {
    let mut active = Node::new(pim(), true);
    active
        .router
        .observe_pimd(Some((1, joined_by(10))), active.now);
    for is_confirmed in [true, false] {
        let mut node = Node::new(pim(), false);
        node.router
            .install(active.router.snapshot(active.now), node.now);
        assert!(node.forwards_after(60));
        node.router.set_roles(|_| true, true, node.now);
        node.router
            .observe_pimd(Some((2, PimState::default())), node.now);
        assert!(node.forwards_after(29));
        assert_eq!(node.router.pim_status(), "converging");
        if is_confirmed {
            node.router.observe_pimd(Some((2, joined_by(10))), node.now);
        }
        assert_eq!(node.forwards_after(2), is_confirmed);
        assert_eq!(node.router.pim_status(), "converged");
    }
}

#[test]
fn a_pim_route_needs_a_permitted_neighbor_or_host() {
    let mut node = Node::new(pim(), true);
    node.router
        .observe_pimd(Some((1, joined_by(DENIED))), node.now);
    assert_eq!(node.report(10, ToExclude, &[]), Err(DropReason::Multicast));
    assert!(!node.forwards_after(1));
    node.report(10, Allow, &[SOURCE]).unwrap();
    assert!(node.forwards_after(1));
    node.router
        .observe_pimd(Some((2, PimState::default())), node.now);
    assert_eq!(node.run(1).1, [Allow; 2], "a new pimd gets the joins again");
    assert!(node.forwards_after(1));
}
