//! Drives a router with messages and a simulated clock.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use session::policy::{AccessRule, DefaultAccess, ServiceAccessList};
use types::{DropReason, Giid, Instant, MacAddr};
use wire::membership::RecordKind::{self, Allow, Block, IsExclude, ToExclude, ToInclude};
use wire::membership::{GroupRecord, Message, MessageBuilder, Query};

use crate::{
    Channel, Family, GroupRangePolicy, LinkPlan, Output, PimPlan, PimRoute, PimState, Plan, Router,
};

const LAN: Giid = Giid(1);
const WAN: Giid = Giid(2);
const GROUP: IpAddr = IpAddr::V4(Ipv4Addr::new(233, 252, 0, 1));
const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 10));
const DENIED_HOST: u8 = 66;

fn host_address(number: u8) -> IpAddr {
    [192, 0, 2, number].into()
}

fn proxy_plan() -> Plan {
    let sender = MessageBuilder {
        mac: MacAddr([2, 0, 0, 0, 0, 1]),
        ip: host_address(5),
    };
    let link = |is_proxy_upstream| LinkPlan {
        is_proxy_upstream,
        uses_igmpv2_or_mldv1: false,
        query_interval: Duration::from_secs(125),
        active_node_message_builder: sender,
        standby_node_message_builder: sender,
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
    let access = ServiceAccessList::new(
        vec![AccessRule {
            tenant: None,
            prefix: Some(host_address(DENIED_HOST).into()),
            allow: false,
        }],
        DefaultAccess::Public,
    );
    plan.group_range_policies.insert(
        GROUP.into(),
        GroupRangePolicy {
            name: "tv".into(),
            allowed_protocols_and_ports: Vec::new(),
            sender_access: access.clone(),
            receiver_access: access,
        },
    );
    plan
}

fn pim_plan() -> Plan {
    let mut plan = proxy_plan();
    plan.links.remove(&(WAN, Family::V4));
    plan.pim = Some(PimPlan {
        interfaces: [LAN, WAN].into(),
        ssm_ranges: vec![GROUP.into()],
        stale_route_hold_time: Duration::from_secs(30),
    });
    plan
}

fn pim_state_with_neighbor(neighbor: u8) -> PimState {
    let route = PimRoute {
        ingress: WAN,
        egress: [LAN].into(),
        is_registering: false,
    };
    PimState {
        routes: [(Channel::source_specific(SOURCE, GROUP), route)].into(),
        neighbors: [(LAN, host_address(neighbor))].into(),
    }
}

#[derive(Default)]
struct TestRouter {
    router: Router,
    now: Instant,
}

impl TestRouter {
    fn new(plan: Plan, is_active: bool) -> Self {
        let mut node = Self::default();
        node.router.configure(Arc::new(plan), node.now);
        node.router.set_roles(|_| is_active, is_active, node.now);
        node
    }

    fn receive_report(
        &mut self,
        from: u8,
        kind: RecordKind,
        sources: &[IpAddr],
    ) -> Result<(), DropReason> {
        let message = Message::Report(vec![GroupRecord {
            kind,
            group: GROUP,
            sources: sources.into(),
        }]);
        self.router
            .receive(LAN, host_address(from), &message, self.now)
    }

    /// Runs the router for `seconds` of simulated time. Returns the number of queries and the kinds of the report
    /// records that it sent.
    fn run_and_count_queries_and_records(&mut self, seconds: u32) -> (usize, Vec<RecordKind>) {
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

    fn is_forwarding_after_seconds(&mut self, seconds: u32) -> bool {
        self.run_and_count_queries_and_records(seconds);
        self.router
            .table()
            .lookup(SOURCE, GROUP)
            .is_some_and(|it| it.egress.contains(&LAN))
    }
}

#[test]
fn idle_active_router_has_a_query_deadline_and_a_standby_has_none() {
    let query = Instant::START + Duration::from_secs(125) / 4;
    for (plan, is_active, deadline) in [
        (proxy_plan(), true, Some(query)),
        (proxy_plan(), false, None),
        (Plan::default(), true, None),
    ] {
        let mut node = TestRouter::new(plan, is_active);
        node.run_and_count_queries_and_records(1);
        assert_eq!(node.router.next_deadline(), deadline);
    }
}

#[test]
fn membership_expires_without_reports_and_ignores_a_leave_from_a_denied_host() {
    let mut node = TestRouter::new(proxy_plan(), true);
    node.receive_report(10, ToExclude, &[]).unwrap();
    assert_eq!(
        node.receive_report(DENIED_HOST, ToInclude, &[]),
        Err(DropReason::AccessDenied)
    );
    assert!(node.is_forwarding_after_seconds(259));
    assert!(!node.is_forwarding_after_seconds(2));
}

#[test]
fn the_upstream_membership_is_the_union_of_all_joins() {
    let mut node = TestRouter::new(proxy_plan(), true);
    node.receive_report(10, Allow, &[SOURCE]).unwrap();
    assert_eq!(
        node.run_and_count_queries_and_records(1),
        (1, vec![Allow; 2])
    );
    assert!(node.router.table().lookup(host_address(9), GROUP).is_none());
    node.receive_report(11, ToExclude, &[]).unwrap();
    assert_eq!(
        node.run_and_count_queries_and_records(1),
        (0, vec![ToExclude; 2])
    );
    node.receive_report(11, ToInclude, &[SOURCE]).unwrap();
    assert_eq!(
        node.run_and_count_queries_and_records(3),
        (2, [ToInclude, Allow].repeat(2))
    );
    node.receive_report(10, Block, &[SOURCE]).unwrap();
    assert_eq!(
        node.run_and_count_queries_and_records(3),
        (2, vec![Block; 2])
    );
}

#[test]
fn proxy_answers_queries_and_leaves_its_groups_when_unconfigured() {
    let mut node = TestRouter::new(proxy_plan(), true);
    node.receive_report(10, ToExclude, &[]).unwrap();
    node.run_and_count_queries_and_records(1);
    for group in [None, Some(GROUP)] {
        node.router
            .receive(
                WAN,
                SOURCE,
                &Message::Query(Query {
                    group,
                    ..Query::default()
                }),
                node.now,
            )
            .unwrap();
        assert_eq!(node.run_and_count_queries_and_records(1).1, [IsExclude]);
    }
    node.router.configure(Arc::default(), node.now);
    assert_eq!(node.run_and_count_queries_and_records(20).1, [ToInclude; 2]);
}

#[test]
fn only_a_lower_address_wins_the_querier_election() {
    for (other, queries) in [
        (host_address(4), 0),
        (host_address(6), 1),
        (Ipv4Addr::UNSPECIFIED.into(), 1),
    ] {
        let mut node = TestRouter::new(proxy_plan(), true);
        let query = Message::Query(Query {
            interval: Some(Duration::from_secs(10)),
            ..Query::default()
        });
        node.router.receive(LAN, other, &query, node.now).unwrap();
        assert_eq!(node.run_and_count_queries_and_records(24).0, queries);
        assert_eq!(node.run_and_count_queries_and_records(2).0, 1 - queries);
    }
}

#[test]
fn membership_limits_leave_space_for_other_hosts_and_refresh_existing_memberships() {
    let mut node = TestRouter::new(proxy_plan(), true);
    let many: Vec<_> = (0..4096_u16)
        .map(u16::to_be_bytes)
        .map(|[high, low]| IpAddr::from([198, 18, high, low]))
        .collect();
    let limited = Err(DropReason::MulticastLimit);
    assert_eq!(node.receive_report(11, Allow, &many), limited);
    assert_eq!(node.run_and_count_queries_and_records(5).1.len(), 2 * 1024);
    assert_eq!(node.receive_report(10, Allow, &[SOURCE]), Ok(()));
    assert_eq!(node.receive_report(12, Allow, &many[2048..]), limited);
    assert_eq!(
        node.router.queriers()[&(LAN, Family::V4)].memberships.len(),
        1536
    );
    assert_eq!(node.receive_report(10, Allow, &[SOURCE]), Ok(()));
}

#[test]
fn only_a_general_igmpv2_query_makes_the_proxy_fall_back() {
    for (group, kind) in [(Some(GROUP), RecordKind::IsInclude), (None, IsExclude)] {
        let mut node = TestRouter::new(proxy_plan(), true);
        node.receive_report(10, Allow, &[SOURCE]).unwrap();
        node.run_and_count_queries_and_records(1);
        let query = Message::Query(Query {
            group,
            ..Query::default()
        });
        node.router.receive(WAN, SOURCE, &query, node.now).unwrap();
        assert_eq!(node.run_and_count_queries_and_records(1).1, [kind]);
    }
}

/// An `IGMPv3` query with a robustness of 3, an interval of 20 s and a response time of 1 s.
fn receive_other_routers_query(node: &mut TestRouter, group: [u8; 4], flag: u8, sources: &[u8]) {
    let count = u8::try_from(sources.len() / 4).unwrap();
    let bytes = [
        &[0x11, 10, 0, 0][..],
        &group,
        &[flag | 3, 20, 0, count],
        sources,
    ]
    .concat();
    let query = Message::decode(&bytes).unwrap();
    node.router
        .receive(LAN, host_address(4), &query, node.now)
        .unwrap();
}

#[test]
fn a_non_querier_adopts_the_robustness_and_leaves_specific_queries_to_the_querier() {
    let mut node = TestRouter::new(proxy_plan(), true);
    receive_other_routers_query(&mut node, [0; 4], 0, &[]);
    node.receive_report(10, ToExclude, &[]).unwrap();
    node.receive_report(11, ToInclude, &[]).unwrap();
    assert_eq!(node.run_and_count_queries_and_records(64).0, 0);
    assert!(node.is_forwarding_after_seconds(5));
    assert!(!node.is_forwarding_after_seconds(2));
}

#[test]
fn a_non_querier_lowers_only_the_queried_timers() {
    let (source, suppress) = ([203, 0, 113, 10].as_slice(), 8);
    for (joined, flag, queried, ends) in [
        ([].as_slice(), 0, [].as_slice(), true),
        (&[], suppress, &[], false),
        (&[], 0, source, false),
        (&[SOURCE], 0, source, true),
        (&[SOURCE], 0, &[], false),
    ] {
        let mut node = TestRouter::new(proxy_plan(), true);
        let kind = if joined.is_empty() { ToExclude } else { Allow };
        node.receive_report(10, kind, joined).unwrap();
        receive_other_routers_query(&mut node, [233, 252, 0, 1], flag, queried);
        assert!(node.is_forwarding_after_seconds(3));
        assert_eq!(node.is_forwarding_after_seconds(1), !ends);
    }
}

#[test]
fn pim_routes_are_held_until_they_are_confirmed_or_time_out() {
    let mut active = TestRouter::new(pim_plan(), true);
    active
        .router
        .on_pimd_poll_result(Some((1, pim_state_with_neighbor(10))), active.now);
    for is_confirmed in [true, false] {
        let mut node = TestRouter::new(pim_plan(), false);
        node.router
            .install_snapshot(active.router.snapshot(active.now), node.now);
        assert!(node.is_forwarding_after_seconds(60));
        node.router.set_roles(|_| true, true, node.now);
        node.router
            .on_pimd_poll_result(Some((2, PimState::default())), node.now);
        assert!(node.is_forwarding_after_seconds(29));
        assert_eq!(node.router.pim_status(), "converging");
        if is_confirmed {
            node.router
                .on_pimd_poll_result(Some((2, pim_state_with_neighbor(10))), node.now);
        }
        assert_eq!(node.is_forwarding_after_seconds(2), is_confirmed);
        assert_eq!(node.router.pim_status(), "converged");
    }
}

#[test]
fn a_pim_route_needs_a_permitted_neighbor_or_host() {
    let mut node = TestRouter::new(pim_plan(), true);
    node.router
        .on_pimd_poll_result(Some((1, pim_state_with_neighbor(DENIED_HOST))), node.now);
    assert_eq!(
        node.receive_report(10, ToExclude, &[]),
        Err(DropReason::Multicast)
    );
    assert!(!node.is_forwarding_after_seconds(1));
    node.receive_report(10, Allow, &[SOURCE]).unwrap();
    assert!(node.is_forwarding_after_seconds(1));
    node.router
        .on_pimd_poll_result(Some((2, PimState::default())), node.now);
    assert_eq!(
        node.run_and_count_queries_and_records(1).1,
        [Allow; 2],
        "a new pimd gets the joins again"
    );
    assert!(node.is_forwarding_after_seconds(1));
}
