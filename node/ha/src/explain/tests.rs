//! Tests of failure predictions, changing one input at a time.

use super::failover_target::{FABRIC_SWITCH_TIME, LINK_DETECTION_TIME};
use super::*;
use crate::verdict::tests::{healthy_pair, peer_report_mut};

const TIMERS: DetectionTimers = DetectionTimers {
    detection_time: None,
    dual_active_probe_delay: Duration::ZERO,
    heartbeat_interval: Duration::from_millis(5),
    advert_interval: Duration::from_millis(10),
    skew_time: Duration::from_millis(6),
};

fn predictions(change: impl Fn(&mut PairFacts)) -> Vec<FailurePrediction> {
    predictions_with_probe_reply(None, change)
}

fn predictions_with_probe_reply(
    peer_reply_interface: Option<&Name>,
    change: impl Fn(&mut PairFacts),
) -> Vec<FailurePrediction> {
    let mut facts = healthy_pair();
    change(&mut facts);
    predict_failures(&ExplainInputs {
        peer_reply_interface,
        facts: &facts,
        sessions: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: TIMERS,
    })
}

fn outcome_of(reported: &[FailurePrediction], part: &Component) -> (Option<Duration>, u64, String) {
    let found = reported
        .iter()
        .find(|reported| reported.component == *part)
        .unwrap();
    (
        found.outage_time,
        found.sessions_lost.unwrap(),
        found.effect.clone(),
    )
}

#[test]
fn failover_of_a_healthy_pair_loses_only_unreplicated_sessions() {
    let reported = predictions(|_| {});
    let parts: Vec<_> = reported
        .iter()
        .map(|reported| reported.component.clone())
        .collect();
    assert_eq!(
        parts,
        [
            Component::Active("a".to_owned()),
            Component::Standby("b".to_owned()),
            Component::Interface("lan".into()),
            Component::Interface("wan".into()),
            Component::HaLink("ha0".into()),
            Component::HaLink("ha1".into()),
            Component::Witness("w".to_owned()),
        ]
    );
    let (gap, lost, effect) = outcome_of(&reported, &parts[0]);
    assert_eq!((gap, lost), (Some(Duration::from_millis(21)), 10));
    assert_eq!(effect, "node b takes over");
    assert_eq!(
        outcome_of(&reported, &parts[2]).0,
        Some(LINK_DETECTION_TIME)
    );
    assert_eq!(
        outcome_of(&reported, &parts[4]).2,
        "no effect: ha1 carries the heartbeats"
    );
}

#[test]
fn outage_persists_if_only_the_standby_cannot_reach_the_upstream_neighbour() {
    let provider = || vec!["203.0.113.254 on wan0".to_owned()];
    let cut_off = predictions(|facts| peer_report_mut(facts).neighbors_lost = provider());
    let (gap, _, effect) = outcome_of(&cut_off, &Component::Active("a".to_owned()));
    assert_eq!(
        (gap, &*effect),
        (
            None,
            "node b takes over, and may not reach 203.0.113.254 on wan0"
        )
    );
    let both = predictions(|facts| {
        peer_report_mut(facts).neighbors_lost = provider();
        facts.local.neighbors_lost = vec!["203.0.113.254 on eth1".to_owned()];
    });
    assert!(
        outcome_of(&both, &Component::Active("a".to_owned()))
            .0
            .is_some()
    );
}

#[test]
fn failover_loses_all_sessions_if_the_standby_is_joining_or_syncing() {
    {
        let role = NodeRole::Joining;
        let reported = predictions(|facts| peer_report_mut(facts).role = role);
        assert_eq!(
            outcome_of(&reported, &Component::Active("a".to_owned())).0,
            None
        );
        let (gap, lost, effect) = outcome_of(&reported, &Component::Interface("lan".into()));
        assert_eq!((gap, lost), (None, 1_000));
        assert!(
            effect.starts_with("node a keeps forwarding on the other interfaces"),
            "{effect}"
        );
    }
    let syncing = predictions(|facts| peer_report_mut(facts).role = NodeRole::Syncing);
    let (gap, lost, effect) = outcome_of(&syncing, &Component::Active("a".to_owned()));
    assert!(gap.is_some() && lost == 1_000);
    assert_eq!(effect, "node b takes over, though it is syncing");
}

#[test]
fn standby_with_a_link_down_takes_over_the_remaining_interfaces() {
    let reported = predictions(|facts| {
        let standby = peer_report_mut(facts);
        standby.role = NodeRole::Failed;
        standby.interfaces_down = vec!["wan".into()];
    });
    let (gap, lost, effect) = outcome_of(&reported, &Component::Active("a".to_owned()));
    assert!(gap.is_some() && lost == 10, "it has the sessions");
    assert_eq!(
        effect,
        "node b takes over, but traffic on wan stops until it is repaired"
    );
    // Both nodes would have one link down, so the active node uses the standby's link over the fabric.
    let (gap, lost, effect) = outcome_of(&reported, &Component::Interface("lan".into()));
    assert_eq!((gap, lost), (Some(FABRIC_SWITCH_TIME), 0));
    assert_eq!(effect, "node a keeps forwarding through node b's link");
    let (gap, _, effect) = outcome_of(&reported, &Component::Interface("wan".into()));
    assert_eq!(gap, None);
    assert!(
        effect.starts_with("node a keeps forwarding on the other interfaces"),
        "{effect}"
    );
}

#[test]
fn standby_without_heartbeats_is_predicted_to_take_over_if_it_replies_to_probes() {
    let silence = |facts: &mut PairFacts| {
        facts.links.iter_mut().for_each(|link| link.up = false);
        let peer = facts.peer.as_mut().unwrap();
        (peer.has_heartbeats, peer.report) = (false, None);
    };
    let lan = Name::from("lan");
    let answers = predictions_with_probe_reply(Some(&lan), silence);
    for part in [
        Component::Active("a".to_owned()),
        Component::Interface("lan".into()),
    ] {
        let (gap, lost, effect) = outcome_of(&answers, &part);
        assert!(gap.is_some() && lost == 1_000);
        assert!(effect.ends_with("but answers on lan"), "{effect}");
    }
    let (gap, ..) = outcome_of(&predictions(silence), &Component::Active("a".to_owned()));
    assert_eq!(gap, None);
}

#[test]
fn without_an_active_node_every_failure_is_predicted_to_change_nothing() {
    let reported = predictions(|facts| facts.local.active = None);
    let parts: Vec<_> = reported
        .iter()
        .map(|reported| reported.component.clone())
        .collect();
    let standby = |name: &str| Component::Standby(name.to_owned());
    assert_eq!(parts, [standby("a"), standby("b")]);
    assert!(
        reported
            .iter()
            .all(|reported| reported.outage_time.is_none())
    );
}

#[test]
fn predictions_reflect_a_missing_witness_or_ha_link() {
    let alone = predictions(|facts| facts.witness = None);
    let (_, _, effect) = outcome_of(&alone, &Component::Standby("b".to_owned()));
    assert!(effect.contains("read-only"), "{effect}");
    let one_link = predictions(|facts| facts.links.truncate(1));
    let (_, _, effect) = outcome_of(&one_link, &Component::HaLink("ha0".into()));
    assert!(effect.contains("only VRRP connects"), "{effect}");
    let silent = predictions(|facts| facts.links.clear());
    let (gap, ..) = outcome_of(&silent, &Component::Active("a".to_owned()));
    assert_eq!(gap, Some(Duration::from_millis(36)));
}

#[test]
fn failure_of_a_component_that_is_already_down_changes_nothing() {
    let reported = predictions(|facts| {
        facts.local.interfaces_down = vec!["lan".into()];
        facts.links[0].up = false;
        facts.witness.as_mut().unwrap().last_seen_ago = None;
    });
    for part in [
        Component::Interface("lan".into()),
        Component::HaLink("ha0".into()),
        Component::Witness("w".to_owned()),
    ] {
        let (_, lost, effect) = outcome_of(&reported, &part);
        assert!(effect.starts_with("no change"), "{effect}");
        assert_eq!(lost, 0);
    }
}

#[test]
fn standby_failure_stops_traffic_if_the_active_node_uses_its_link() {
    let reported = predictions(|facts| {
        facts.local.interfaces_down = vec!["wan".into()];
        let standby = peer_report_mut(facts);
        standby.role = NodeRole::Failed;
        standby.interfaces_down = vec!["lan".into()];
    });
    let (gap, lost, effect) = outcome_of(&reported, &Component::Standby("b".to_owned()));
    assert_eq!((gap, lost), (None, 1_000));
    assert!(
        effect.starts_with("node a uses its link on wan"),
        "{effect}"
    );
}

#[test]
fn conflict_probe_hold_determines_the_gap_when_only_advertisements_are_missing() {
    let mut facts = healthy_pair();
    peer_report_mut(&mut facts).missing_adverts_on = vec![Name::from("lan0")];
    peer_report_mut(&mut facts).filtered_adverts_on = vec![Name::from("lan0")];
    let dual_active_probe_delay = Duration::from_millis(3_500);
    let reported = predict_failures(&ExplainInputs {
        peer_reply_interface: None,
        facts: &facts,
        sessions: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: DetectionTimers {
            dual_active_probe_delay,
            ..TIMERS
        },
    });
    for part in [
        Component::Active("a".to_owned()),
        Component::Interface("lan".into()),
    ] {
        assert_eq!(
            outcome_of(&reported, &part).0,
            Some(dual_active_probe_delay)
        );
    }
}

#[test]
fn peer_with_a_stale_active_report_counts_as_a_ready_standby() {
    let reported = predictions(|facts| peer_report_mut(facts).role = NodeRole::Active);
    assert_eq!(
        outcome_of(&reported, &Component::Active("a".to_owned())).2,
        "node b takes over"
    );
}
