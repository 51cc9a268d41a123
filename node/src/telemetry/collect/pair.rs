//! Metrics of the HA verdict, replication, Raft, HA links and VRRP.

use ha::verdict::Check;
use telemetry::{Measurement, kinds};
use vrrp::frame::Invalid;
use vrrp::{LinkStatus, MemberStatus};

use super::{DIRECTION_KEY, ERROR_TYPE_KEY, INTERFACE_KEY};
use crate::status::NodeView;
use crate::telemetry::micros_to_seconds;

#[rustfmt::skip]
const HA_HEALTH_STATE_LABELS: &[&str] = &["protected", "degraded", "unprotected", "maintenance", "no_quorum", "split_brain"];
/// The VRRP states of RFC 9568 §6.4.
const VRRP_STATES: &[&str] = &["initialize", "backup", "active"];

pub(super) fn ha_measures(ctx: &NodeView) -> Vec<Measurement> {
    let judgement = ctx.health.get().verdict_report.clone();
    let mut all = kinds::VERDICT.one_hot_measurements(
        &[],
        ("state", HA_HEALTH_STATE_LABELS),
        judgement.verdict.as_str(),
    );
    let passes = |check: Check| judgement.failed.iter().all(|it| it.check != check);
    let checks = Check::ALL.map(|it| (it.as_str(), u64::from(passes(it))));
    all.extend(kinds::READINESS.by_attribute(&[], "check", checks));
    all.extend(peer_measures(ctx));
    all.extend(raft_measures(ctx));
    let status = ctx.roles.first_group_status();
    let links = status.iter().flat_map(|it| &it.links);
    all.extend(links.flat_map(ha_link_measures));
    for member in ctx.roles.statuses().iter().flat_map(|it| &it.members) {
        let interface = ctx.interface_name(member.giid);
        all.extend(virtual_router_measures(&interface, member));
    }
    all
}

/// Replication lag and clock offset relative to the peer. Values that the peer has not reported are omitted.
fn peer_measures(ctx: &NodeView) -> Vec<Measurement> {
    let (Some(peer), Some(pair)) = (ctx.identity.peer(), ctx.health.get().pair.clone()) else {
        return Vec::new();
    };
    let named = [("tandem.peer.node", peer.name.as_str())];
    let here = Some(&pair.local);
    let there = pair.peer.as_ref().and_then(|it| it.report.as_ref());
    let mut all = Vec::new();
    for (direction, from, to) in [("receive", there, here), ("transmit", here, there)] {
        let labels = [named.as_slice(), &[(DIRECTION_KEY, direction)]].concat();
        all.extend(from.map(|it| kinds::SYNC_LAG.measurement(&labels, it.pending)));
        all.extend(to.map(|it| kinds::SYNC_DELAY.measurement(&labels, it.lag.as_secs_f64())));
    }
    let ahead_us = ctx.peer_clock_ahead_us();
    all.extend(ahead_us.map(|us| kinds::CLOCK_OFFSET.measurement(&named, micros_to_seconds(us))));
    all
}

fn raft_measures(ctx: &NodeView) -> Vec<Measurement> {
    let (control, state) = (&ctx.cluster.control, &ctx.cluster.state);
    let on_disk = control.status().group.to_string();
    let syncs = control.storage_health().sync_durations;
    let mut all = vec![kinds::RAFT_FSYNC.measurement(&[("group", &on_disk)], syncs)];
    for (status, stats) in [
        (control.status(), control.stats()),
        (state.status(), state.stats()),
    ] {
        let leads = status.leader == Some(ctx.identity.id);
        let name = status.group.to_string();
        let role = if leads { "leader" } else { "follower" };
        let group = [("group", name.as_str())];
        let outcomes = [
            ("success", stats.completed_proposals),
            ("failure", stats.failed_proposals),
        ];
        all.extend(kinds::RAFT_ROLE.one_hot_measurements(
            &group,
            ("role", &["leader", "follower"]),
            role,
        ));
        all.extend(kinds::RAFT_PROPOSALS.by_attribute(&group, "outcome", outcomes));
        all.push(kinds::RAFT_COMMIT.measurement(&group, stats.latency_histogram));
    }
    all
}

fn ha_link_measures(link: &LinkStatus) -> Vec<Measurement> {
    let named = [("link", link.name.as_str())];
    let bytes = forwarding::device_rx_tx_bytes_by_address(link.local.ip());
    let mut all = bytes.map_or_else(Vec::new, |it| kinds::LINK_IO.rx_tx_measurements(&named, it));
    all.push(kinds::LINK_RTT.measurement(&named, link.rtt_histogram));
    all
}

fn virtual_router_measures(interface: &str, it: &MemberStatus) -> Vec<Measurement> {
    let family = it.family.to_string().to_lowercase();
    let vrid = it.vrid.get().to_string();
    let router = &[
        (INTERFACE_KEY, interface),
        ("network.type", &family),
        ("tandem.vrrp.vrid", &vrid),
    ];
    let errors = Invalid::ALL.iter().map(|reason| {
        let found = it.invalid_frames.iter().find(|(known, _)| known == reason);
        (
            invalid_advert_error_label(*reason),
            found.map_or(0, |(_, count)| *count),
        )
    });
    let errors = errors.chain([("address_list", it.address_list_mismatches)]);
    let garp = it.announcement_counts;
    let packets = [
        (
            "burst",
            it.announcements_sent - garp.periodic_refresh_frames,
        ),
        ("refresh", garp.periodic_refresh_frames),
    ];
    let bursts = [
        ("takeover", garp.initial_bursts),
        ("conflict", garp.repeated_bursts),
    ];
    let suppressed = [
        ("rate_limit", garp.skipped_by_rate_limit),
        ("conflict", garp.skipped_by_burst_limit),
    ];
    let steps = it.state_changes.iter().map(|(step, count)| {
        let [from, to] = [step.from, step.to].map(|state| state.to_string().to_lowercase());
        let labels = [("from", from.as_str()), ("to", &to), ("cause", step.cause)];
        kinds::VRRP_TRANSITIONS.measurement(&[router.as_slice(), &labels].concat(), *count)
    });
    [
        kinds::VRRP_STATE.one_hot_measurements(
            router,
            ("state", VRRP_STATES),
            &it.state.to_string(),
        ),
        steps.collect(),
        vec![kinds::VRRP_PRIORITY.measurement(router, u64::from(it.priority))],
        kinds::VRRP_ADVERTISEMENTS
            .rx_tx_measurements(router, [it.adverts_received, it.adverts_sent]),
        kinds::VRRP_PRIORITY_ZERO
            .rx_tx_measurements(router, [it.priority_zero_received, it.priority_zero_sent]),
        kinds::VRRP_ERRORS.by_attribute(router, ERROR_TYPE_KEY, errors),
        kinds::GARP_PACKETS.by_attribute(router, "reason", packets),
        kinds::GARP_BURSTS.by_attribute(router, "reason", bursts),
        kinds::GARP_SUPPRESSED.by_attribute(router, "reason", suppressed),
    ]
    .concat()
}

/// The `error.type` label of an invalid advertisement, using the metric catalogue's name where it defines one.
const fn invalid_advert_error_label(reason: Invalid) -> &'static str {
    match reason {
        Invalid::Incomplete => "length",
        Invalid::NoInterval => "interval",
        Invalid::NotGroup => "destination",
        Invalid::NoAddress => "no_address",
        Invalid::NotLinkLocal => "not_link_local",
        Invalid::Malformed
        | Invalid::Own
        | Invalid::Ttl
        | Invalid::Version
        | Invalid::Kind
        | Invalid::Checksum
        | Invalid::Vrid => reason.as_str(),
    }
}
