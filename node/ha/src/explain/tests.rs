//! Tests of failure predictions, changing one input at a time.

use super::failover_target::{LINK_LOSS_DETECTION_TIME, REROUTE_VIA_PEER_TIME};
use super::*;
use crate::verdict::tests::{healthy_pair, peer_report_mut};

const TIMERS: DetectionTimers = DetectionTimers {
    probe_or_bfd_detection_time: None,
    takeover_delay_if_only_probes_arrive: Duration::ZERO,
    heartbeat_interval: Duration::from_millis(5),
    advert_interval: Duration::from_millis(10),
    skew_time: Duration::from_millis(6),
};

fn predictions(change: impl Fn(&mut PairFacts)) -> Vec<FailurePrediction> {
    predictions_with_probe_reply(None, change)
}

fn predictions_with_probe_reply(
    interface_where_peer_still_replies: Option<&Name>,
    change: impl Fn(&mut PairFacts),
) -> Vec<FailurePrediction> {
    let mut facts = healthy_pair();
    change(&mut facts);
    predict_failures(&FailurePredictionInputs {
        interface_where_peer_still_replies,
        pair_facts: &facts,
        session_count: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: TIMERS,
    })
}

fn outage_losses_and_effect(
    reported: &[FailurePrediction],
    part: &Component,
) -> (Option<Duration>, u64, String) {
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
    let (gap, lost, effect) = outage_losses_and_effect(&reported, &parts[0]);
    assert_eq!((gap, lost), (Some(Duration::from_millis(21)), 10));
    assert_eq!(effect, "node b takes over");
    assert_eq!(
        outage_losses_and_effect(&reported, &parts[2]).0,
        Some(LINK_LOSS_DETECTION_TIME)
    );
    assert_eq!(
        outage_losses_and_effect(&reported, &parts[4]).2,
        "no effect: ha1 carries the heartbeats"
    );
}

#[test]
fn outage_persists_if_only_the_standby_cannot_reach_the_upstream_neighbour() {
    let provider = || vec!["203.0.113.254 on wan0".to_owned()];
    let cut_off = predictions(|facts| peer_report_mut(facts).neighbors_lost = provider());
    let (gap, _, effect) = outage_losses_and_effect(&cut_off, &Component::Active("a".to_owned()));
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
        outage_losses_and_effect(&both, &Component::Active("a".to_owned()))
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
            outage_losses_and_effect(&reported, &Component::Active("a".to_owned())).0,
            None
        );
        let (gap, lost, effect) =
            outage_losses_and_effect(&reported, &Component::Interface("lan".into()));
        assert_eq!((gap, lost), (None, 1_000));
        assert!(
            effect.starts_with("node a keeps forwarding on the other interfaces"),
            "{effect}"
        );
    }
    let syncing = predictions(|facts| peer_report_mut(facts).role = NodeRole::Syncing);
    let (gap, lost, effect) =
        outage_losses_and_effect(&syncing, &Component::Active("a".to_owned()));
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
    let (gap, lost, effect) =
        outage_losses_and_effect(&reported, &Component::Active("a".to_owned()));
    assert!(gap.is_some() && lost == 10, "it has the sessions");
    assert_eq!(
        effect,
        "node b takes over, but traffic on wan stops until it is repaired"
    );
    // Both nodes would have one link down, so the active node uses the standby's link over the fabric.
    let (gap, lost, effect) =
        outage_losses_and_effect(&reported, &Component::Interface("lan".into()));
    assert_eq!((gap, lost), (Some(REROUTE_VIA_PEER_TIME), 0));
    assert_eq!(effect, "node a keeps forwarding through node b's link");
    let (gap, _, effect) = outage_losses_and_effect(&reported, &Component::Interface("wan".into()));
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
        let (gap, lost, effect) = outage_losses_and_effect(&answers, &part);
        assert!(gap.is_some() && lost == 1_000);
        assert!(effect.ends_with("but answers on lan"), "{effect}");
    }
    let (gap, ..) =
        outage_losses_and_effect(&predictions(silence), &Component::Active("a".to_owned()));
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
    let (_, _, effect) = outage_losses_and_effect(&alone, &Component::Standby("b".to_owned()));
    assert!(effect.contains("read-only"), "{effect}");
    let one_link = predictions(|facts| facts.links.truncate(1));
    let (_, _, effect) = outage_losses_and_effect(&one_link, &Component::HaLink("ha0".into()));
    assert!(effect.contains("only VRRP connects"), "{effect}");
    let silent = predictions(|facts| facts.links.clear());
    let (gap, ..) = outage_losses_and_effect(&silent, &Component::Active("a".to_owned()));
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
        let (_, lost, effect) = outage_losses_and_effect(&reported, &part);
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
    let (gap, lost, effect) =
        outage_losses_and_effect(&reported, &Component::Standby("b".to_owned()));
    assert_eq!((gap, lost), (None, 1_000));
    assert!(
        effect.starts_with("node a uses its link on wan"),
        "{effect}"
    );
}

#[test]
fn dual_active_probe_delay_sets_the_outage_if_only_advertisements_are_missing() {
    let mut facts = healthy_pair();
    peer_report_mut(&mut facts).missing_adverts_on = vec![Name::from("lan0")];
    peer_report_mut(&mut facts).filtered_adverts_on = vec![Name::from("lan0")];
    let takeover_delay_if_only_probes_arrive = Duration::from_millis(3_500);
    let reported = predict_failures(&FailurePredictionInputs {
        interface_where_peer_still_replies: None,
        pair_facts: &facts,
        session_count: Some(1_000),
        interfaces: &[Name::from("lan"), Name::from("wan")],
        timers: DetectionTimers {
            takeover_delay_if_only_probes_arrive,
            ..TIMERS
        },
    });
    for part in [
        Component::Active("a".to_owned()),
        Component::Interface("lan".into()),
    ] {
        assert_eq!(
            outage_losses_and_effect(&reported, &part).0,
            Some(takeover_delay_if_only_probes_arrive)
        );
    }
}

#[test]
fn peer_with_a_stale_active_report_counts_as_a_ready_standby() {
    let reported = predictions(|facts| peer_report_mut(facts).role = NodeRole::Active);
    assert_eq!(
        outage_losses_and_effect(&reported, &Component::Active("a".to_owned())).2,
        "node b takes over"
    );
}
