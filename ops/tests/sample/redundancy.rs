//! The mock node's HA and redundancy replies.

use proto::ops::{
    BfdSession, GroupMember, HaConsequence, HaExplainReply, HaHistoryReply, HaLinkDetail,
    HaLinksReply, InvalidAdverts, RedundancyGroup, RedundancyGroupsReply, RoleChange, Takeover,
    TrackedNeighbor, VirtualRouter, VrrpReply,
};

use super::NOW_MS;

pub(super) fn ha_links_reply() -> HaLinksReply {
    let links = vec![HaLinkDetail {
        name: "ha0".to_owned(),
        local: "198.18.0.2:7300".to_owned(),
        remote: "198.18.0.1:7300".to_owned(),
        state: "one-way".to_owned(),
        rtt_us: Some(112),
        loss_percent: 1.25,
        sent: 9100,
        send_errors: 2,
        heard: 8900,
        lost: 113,
        undecoded: 4,
    }];
    HaLinksReply {
        links,
        ..HaLinksReply::default()
    }
}

pub(super) fn ha_explain_reply() -> HaExplainReply {
    let reported = |kind: &str, name: &str, effect: &str, gap_ms, sessions_lost| HaConsequence {
        group: None,
        kind: kind.to_owned(),
        name: name.to_owned(),
        effect: effect.to_owned(),
        gap_ms,
        sessions_lost: Some(sessions_lost),
    };
    let consequences = vec![
        reported("active-node", "b", "node a takes over", Some(21), 3),
        reported(
            "standby-node",
            "a",
            "node b keeps forwarding, unprotected",
            Some(0),
            0,
        ),
        reported(
            "interface",
            "lan",
            "forwarding stops until it is repaired",
            None,
            1200,
        ),
    ];
    HaExplainReply {
        consequences,
        checks: vec![proto::ops::FailedCheck {
            caused_by: None,
            name: "interfaces".to_owned(),
            verdict: "unprotected".to_owned(),
            found: "interface lan of node a is down".to_owned(),
            next_step: "look at its cable".to_owned(),
        }],
        ..HaExplainReply::default()
    }
}

pub(super) fn ha_history_reply() -> HaHistoryReply {
    let change = |name: &str, change: &str, epoch: &str, cause: &str, ago| RoleChange {
        name: name.to_owned(),
        group: "pair".to_owned(),
        change: change.to_owned(),
        epoch: epoch.to_owned(),
        cause: cause.to_owned(),
        at_unix_ms: NOW_MS - ago,
        takeover: None,
    };
    let took = Takeover {
        detected_us: 15_200,
        decided_us: 21_004,
        programmed_us: 21_010,
        announced_us: Some(21_095),
        first_packet_us: None,
        sessions: 1200,
        lost: Some(proto::ops::LostSessions {
            not_replicated: 2,
            ..Default::default()
        }),
        ..Takeover::default()
    };
    HaHistoryReply {
        changes: vec![
            RoleChange {
                takeover: Some(took),
                ..change("b", "took", "7.2", "the peer stepped down", 90_000)
            },
            change("a", "left", "6.1", "released by an operator", 90_001),
        ],
        drills: vec![proto::ops::DrillReport {
            at_unix_ms: NOW_MS - 600_000,
            name: "b".to_owned(),
            group: "pair".to_owned(),
            kind: "link wan".to_owned(),
            by: "uid 0".to_owned(),
            outcome: "failed".to_owned(),
            finding: "node b has not kept the role".to_owned(),
            taken_after_us: Some(312),
            loss_percent: None,
        }],
        ..HaHistoryReply::default()
    }
}

pub(super) fn vrrp_reply() -> VrrpReply {
    let virtual_routers = vec![VirtualRouter {
        interface: "lan".to_owned(),
        vrid: 10,
        family: "ipv4".to_owned(),
        state: "active".to_owned(),
        priority_configured: 100,
        priority_effective: 90,
        interval_ms: 10,
        active_router: Some("192.0.2.3".to_owned()),
        transitions: 2,
        last_change_unix_ms: Some(NOW_MS - 90_000),
        adverts_sent: 9000,
        adverts_received: 120,
        adverts_invalid: 1,
        garps_sent: 5,
        device: "eth1".to_owned(),
        link_up: true,
        mac: "00:00:5e:00:01:0a".to_owned(),
        addresses: vec!["192.0.2.1".to_owned()],
        source: "192.0.2.3".to_owned(),
        down_interval_us: 36_484,
        heard_ms: Some(90_000),
        resignations_received: 1,
        send_errors: 0,
        invalid: vec![InvalidAdverts {
            reason: "ttl".to_owned(),
            count: 1,
        }],
        other_addresses: 0,
        pseudo_header_checksums: 120,
    }];
    VrrpReply {
        virtual_routers,
        ..VrrpReply::default()
    }
}

pub(super) fn redundancy_groups() -> RedundancyGroupsReply {
    let this = GroupMember {
        name: "b".to_owned(),
        state: "active".to_owned(),
        epoch: "7.2".to_owned(),
        priority_configured: 100,
        priority_effective: 100,
        transitions: Some(2),
        last_change_unix_ms: Some(NOW_MS - 90_000),
        last_cause: Some("the peer stepped down".to_owned()),
    };
    let peer = GroupMember {
        name: "a".to_owned(),
        state: "backup".to_owned(),
        epoch: "7.2".to_owned(),
        priority_configured: 110,
        priority_effective: 10,
        ..GroupMember::default()
    };
    let group = RedundancyGroup {
        name: "pair".to_owned(),
        preempt: false,
        interfaces: vec!["lan".to_owned(), "wan".to_owned()],
        nodes: vec![this, peer],
        tracked: tracked_neighbors(),
        conditions: vec![proto::ops::TrackedCondition {
            name: "process dnsmasq".to_owned(),
            weight: 20,
            state: "holds".to_owned(),
        }],
        revert_policy: "when-ready".to_owned(),
        placement: "the peer has the higher priority and becomes active in 42 s".to_owned(),
    };
    RedundancyGroupsReply {
        groups: vec![group],
        ..RedundancyGroupsReply::default()
    }
}

fn tracked_neighbors() -> Vec<TrackedNeighbor> {
    let tracked = TrackedNeighbor {
        address: "203.0.113.254".to_owned(),
        device: "wan0".to_owned(),
        weight: 100,
        state: "reached".to_owned(),
        asked: 4000,
        answered: 3999,
        last_answer_unix_ms: Some(NOW_MS - 80),
        bfd: Some(BfdSession {
            state: "up".to_owned(),
            remote_state: "up".to_owned(),
            diagnostic: 0,
            tx_interval_us: Some(50_000),
            detection_time_us: Some(150_000),
        }),
        ..TrackedNeighbor::default()
    };
    let behind = TrackedNeighbor {
        address: "198.51.100.7".to_owned(),
        gateway: Some("203.0.113.254".to_owned()),
        tcp_port: Some(443),
        asked: 400,
        answered: 400,
        last_answer_unix_ms: Some(NOW_MS - 700),
        bfd: None,
        ..tracked.clone()
    };
    vec![tracked, behind]
}
