//! `show ha explain`.

use std::time::Duration;

use ::ha::Reason;
use ::ha::explain::{Consequence, Part, Site, Timers, explain};
use ::vrrp::GroupStatus;
use ops::ApiError;
use proto::ops::{HaConsequence, HaExplainReply};
use types::Name;

use super::NodeView;
use super::ha::failed_checks;
use super::redundancy::interfaces_of;
use crate::plan;
use crate::probe::Neighbour;

pub(crate) async fn answer_explain(ctx: &NodeView) -> Result<HaExplainReply, ApiError> {
    let peer = ctx
        .verdict
        .borrow()
        .pair
        .as_ref()
        .and_then(|facts| facts.peer.clone());
    let answers_on = if peer.is_some_and(|peer| !peer.heard) {
        peer_answers_on(ctx).await
    } else {
        None
    };
    let failed = ctx.verdict.borrow().judgement.failed.clone();
    Ok(HaExplainReply {
        checks: failed_checks(ctx, failed),
        consequences: consequences(ctx, answers_on.as_ref())?,
        ..HaExplainReply::default()
    })
}

/// The same for figures, which ask nobody: a node that is not heard is not counted on. None where nobody could take over.
pub(crate) fn what_if(ctx: &NodeView) -> Vec<HaConsequence> {
    consequences(ctx, None).unwrap_or_default()
}

fn consequences(ctx: &NodeView, answers_on: Option<&Name>) -> Result<Vec<HaConsequence>, ApiError> {
    let missing = "shared interface, and therefore no failover target";
    ctx.roles.first().ok_or(ApiError::NotYet { missing })?;
    let verdict = ctx.verdict.borrow().clone();
    let missing = "verdict";
    let pair = verdict.pair.ok_or(ApiError::NotYet { missing })?;
    let is_unheard = verdict
        .assessment
        .reasons
        .contains(&Reason::SessionsUnheard);
    let (mut all, mut between) = (Vec::new(), Vec::new());
    for role in ctx.roles.iter() {
        let status = role.redundancy.status();
        let names = interfaces_of(ctx, &status);
        let interfaces: Vec<Name> = names.iter().map(|name| name.as_str().into()).collect();
        let group = pair.groups.iter().find(|group| group.name == role.name);
        let of_group = group.map(|group| pair.of_group(group));
        let consequences = explain(&Site {
            answers_on,
            facts: of_group.as_ref().unwrap_or(&pair),
            sessions: Some(verdict.programmed.sessions).filter(|_| !is_unheard),
            interfaces: &interfaces,
            timers: timers(&status),
        });
        let is_between =
            |told: &Consequence| matches!(told.part, Part::HaLink(_) | Part::Witness(_));
        let (shared, own): (Vec<_>, Vec<_>) = consequences.into_iter().partition(is_between);
        all.extend(
            own.into_iter()
                .map(|told| consequence(told, ctx.roles.label(role))),
        );
        // They are the same for every group.
        if between.is_empty() {
            between = shared;
        }
    }
    all.extend(between.into_iter().map(|told| consequence(told, None)));
    Ok(all)
}

/// Asks the other node at its own addresses on the shared interfaces; the first device on which it answers.
async fn peer_answers_on(ctx: &NodeView) -> Option<Name> {
    let valid = ctx.running.borrow().valid.clone();
    let (router, node) = plan::locate(&valid, &ctx.site.router, &ctx.site.node).ok()?;
    let peer = router.node(ctx.site.peer()?.name.as_str())?;
    let clock = ctx.clock;
    let ask = |(device, neighbour): (Name, Neighbour)| {
        tokio::task::spawn_blocking(move || neighbour.answers(clock).then_some(device))
    };
    let asked: Vec<_> = Neighbour::of_peer(node, peer)
        .into_iter()
        .map(ask)
        .collect();
    for question in asked {
        if let Ok(Some(device)) = question.await {
            return Some(device);
        }
    }
    None
}

/// The standby's skew is that of its priority, whichever of the two it is.
fn timers(status: &GroupStatus) -> Timers {
    let is_active = matches!(status.state, ::vrrp::GroupState::Active { .. });
    let standby = status.peer.filter(|_| is_active);
    let priority = standby.map_or(status.priority, |peer| peer.priority);
    Timers {
        heartbeat: status.heartbeat,
        advertisement: status.interval,
        detection: status.missed_after(),
        // Whether its advertisements arrive, an active node that is out of touch cannot know.
        held: if status.is_held_by_probes || is_active && status.peer.is_none() {
            ::vrrp::PROBE_HOLDS
        } else {
            Duration::ZERO
        },
        skew: status.interval * (256 - u32::from(priority)) / 256,
    }
}

fn consequence(consequence: Consequence, group: Option<String>) -> HaConsequence {
    let (kind, name) = match consequence.part {
        Part::Active(name) => ("active-node", name),
        Part::Standby(name) => ("standby-node", name),
        Part::Interface(name) => ("interface", name.to_string()),
        Part::HaLink(name) => ("ha-link", name.to_string()),
        Part::Witness(name) => ("witness", name),
    };
    HaConsequence {
        kind: kind.to_owned(),
        name,
        group,
        effect: consequence.effect,
        gap_ms: consequence.gap.map(crate::process::format::millis),
        sessions_lost: consequence.sessions_lost,
    }
}
