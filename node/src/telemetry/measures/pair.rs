//! Metrics of the HA verdict, replication, Raft, HA links and VRRP.

use ha::verdict::Check;
use telemetry::{Measure, kinds};
use vrrp::frame::Invalid;
use vrrp::{LinkStatus, MemberStatus};

use super::{ERROR, INTERFACE};
use crate::process::format;
use crate::status::NodeView;
use crate::telemetry::seconds;

#[rustfmt::skip]
const VERDICTS: &[&str] = &["protected", "degraded", "unprotected", "maintenance", "no_quorum", "split_brain"];
/// RFC 9568 §6.4.
const VRRP: &[&str] = &["initialize", "backup", "active"];
const DIRECTION: &str = "network.io.direction";

pub(super) fn of_pair(ctx: &NodeView) -> Vec<Measure> {
    let judgement = ctx.verdict.borrow().judgement.clone();
    let mut all = kinds::VERDICT.one_hot(&[], ("state", VERDICTS), judgement.verdict.as_str());
    let passes = |check: Check| judgement.failed.iter().all(|it| it.check != check);
    let checks = Check::ALL.map(|it| (it.as_str(), u64::from(passes(it))));
    all.extend(kinds::READINESS.by(&[], "check", checks));
    all.extend(of_other_node(ctx));
    all.extend(of_consensus(ctx));
    let status = ctx.roles.status();
    all.extend(status.iter().flat_map(|it| &it.links).flat_map(of_link));
    for member in ctx.roles.statuses().iter().flat_map(|it| &it.members) {
        all.extend(of_router(
            &format::interface(&ctx.data_plane, member.giid),
            member,
        ));
    }
    all
}

/// What the other node has not reported is a gap.
fn of_other_node(ctx: &NodeView) -> Vec<Measure> {
    let (Some(peer), Some(pair)) = (ctx.site.peer(), ctx.verdict.borrow().pair.clone()) else {
        return Vec::new();
    };
    let named = [("tandem.peer.node", peer.name.as_str())];
    let (here, there) = (
        Some(&pair.here),
        pair.peer.as_ref().and_then(|it| it.report.as_ref()),
    );
    let mut all = Vec::new();
    for (direction, from, to) in [("receive", there, here), ("transmit", here, there)] {
        let way = [named.as_slice(), &[(DIRECTION, direction)]].concat();
        all.extend(from.map(|it| kinds::SYNC_LAG.of(&way, it.pending)));
        all.extend(to.map(|it| kinds::SYNC_DELAY.of(&way, it.lag.as_secs_f64())));
    }
    let ahead_us = ctx.roles.status().and_then(|it| it.clock_ahead_us());
    all.extend(ahead_us.map(|us| kinds::CLOCK_OFFSET.of(&named, seconds(us))));
    all
}

fn of_consensus(ctx: &NodeView) -> Vec<Measure> {
    let (control, state) = (&ctx.cluster.control, &ctx.cluster.state);
    let on_disk = control.status().group.to_string();
    let mut all = vec![kinds::RAFT_FSYNC.of(&[("group", &on_disk)], control.storage().syncs)];
    for (status, effort) in [
        (control.status(), control.effort()),
        (state.status(), state.effort()),
    ] {
        let leads = status.leader == Some(ctx.site.id);
        let (name, role) = (
            status.group.to_string(),
            if leads { "leader" } else { "follower" },
        );
        let group = [("group", name.as_str())];
        let outcomes = [
            ("success", effort.proposals),
            ("failure", effort.failed_proposals),
        ];
        all.extend(kinds::RAFT_ROLE.one_hot(&group, ("role", &["leader", "follower"]), role));
        all.extend(kinds::RAFT_PROPOSALS.by(&group, "outcome", outcomes));
        all.push(kinds::RAFT_COMMIT.of(&group, effort.proposal_times));
    }
    all
}

fn of_link(link: &LinkStatus) -> Vec<Measure> {
    let (named, bytes) = (
        [("link", link.name.as_str())],
        forwarding::bytes_at(link.local.ip()),
    );
    let mut all = bytes
        .map(|it| kinds::LINK_IO.both_ways(&named, it))
        .unwrap_or_default();
    all.push(kinds::LINK_RTT.of(&named, link.round_trips));
    all
}

fn of_router(interface: &str, it: &MemberStatus) -> Vec<Measure> {
    let (family, vrid) = (
        it.family.to_string().to_lowercase(),
        it.vrid.get().to_string(),
    );
    let router = &[
        (INTERFACE, interface),
        ("network.type", &family),
        ("tandem.vrrp.vrid", &vrid),
    ];
    let errors = Invalid::ALL.iter().map(|reason| {
        let found = it.invalid.iter().find(|(known, _)| known == reason);
        (error_type(*reason), found.map_or(0, |(_, count)| *count))
    });
    let errors = errors.chain([("address_list", it.other_addresses)]);
    let garp = it.announcements;
    let packets = [
        ("burst", it.announcements_sent - garp.refreshes),
        ("refresh", garp.refreshes),
    ];
    let bursts = [
        ("takeover", garp.first_bursts),
        ("conflict", garp.repeated_bursts),
    ];
    let suppressed = [("rate_limit", garp.over_rate), ("conflict", garp.too_soon)];
    let steps = it.steps.iter().map(|(step, count)| {
        let [from, to] = [step.from, step.to].map(|state| state.to_string().to_lowercase());
        let way = [("from", from.as_str()), ("to", &to), ("cause", step.cause)];
        kinds::VRRP_TRANSITIONS.of(&[router.as_slice(), &way].concat(), *count)
    });
    [
        kinds::VRRP_STATE.one_hot(router, ("state", VRRP), &it.state.to_string()),
        steps.collect(),
        vec![kinds::VRRP_PRIORITY.of(router, u64::from(it.priority))],
        kinds::VRRP_ADVERTISEMENTS.both_ways(router, [it.adverts_received, it.adverts_sent]),
        kinds::VRRP_PRIORITY_ZERO
            .both_ways(router, [it.resignations_received, it.resignations_sent]),
        kinds::VRRP_ERRORS.by(router, ERROR, errors),
        kinds::GARP_PACKETS.by(router, "reason", packets),
        kinds::GARP_BURSTS.by(router, "reason", bursts),
        kinds::GARP_SUPPRESSED.by(router, "reason", suppressed),
    ]
    .concat()
}

/// The catalogue's word where it has one.
const fn error_type(reason: Invalid) -> &'static str {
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
