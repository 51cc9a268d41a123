//! `show alarms` and `show events`.

use std::cmp::Reverse;
use std::sync::Arc;

use alarms::{AlarmDefinition, AlarmKey, AlarmShelves, Topic};
use context::format::refused;
use ops::ApiError;
use plan::Operational;
use proto::ops::{Alarm, AlarmsReply, Event, EventsReply, ShowAlarmsRequest, ShowEventsRequest};

use super::{NodeView, Query};

impl Query for ShowAlarmsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<AlarmsReply, ApiError> {
        answer_alarms(ctx, self.shelved, self.id.as_deref())
    }
}

pub(crate) fn answer_alarms(
    ctx: &NodeView,
    shelved: bool,
    id: Option<&str>,
) -> Result<AlarmsReply, ApiError> {
    let all = active_alarms(ctx);
    let count = all.iter().filter(|(_, it)| it.shelved.is_some()).count();
    let alarms = match id {
        Some(id) => vec![find_alarm(&all, id)?.1.clone()],
        None => all
            .into_iter()
            .map(|(_, it)| it)
            .filter(|it| it.shelved.is_some() == shelved)
            .collect(),
    };
    Ok(AlarmsReply {
        alarms,
        shelved: count.try_into().unwrap_or(u32::MAX),
        ..AlarmsReply::default()
    })
}

/// The number of active alarms that are not shelved (hidden by a configured rule).
pub(crate) fn alarm_count(ctx: &NodeView) -> u32 {
    let all = active_alarms(ctx);
    let shown = all.iter().filter(|(_, it)| it.shelved.is_none());
    shown.count().try_into().unwrap_or(u32::MAX)
}

/// The newest events that match `filter`. Audit and configuration events are left out unless `with_audit` is set.
pub(crate) fn answer_events(
    ctx: &NodeView,
    filter: &ShowEventsRequest,
    with_audit: bool,
) -> Result<EventsReply, ApiError> {
    let topic = filter.topic.as_deref();
    if topic == Some(Topic::Audit.as_str()) && !with_audit {
        return Err(ApiError::Denied {
            reason: "reading the audit trail requires config-read".to_owned(),
        });
    }
    let journal = Arc::clone(&ctx.monitoring.snapshot.get().view);
    let valid = ctx.valid_config();
    let shelves = shelving_rules(ctx, &valid);
    let since_ms = filter.since_ms;
    let from = since_ms.map_or(0, |ms| ctx.clock.unix_millis().saturating_sub(ms));
    let search = filter.search().to_lowercase();
    let is_found = |it: &alarms::Event| {
        search.is_empty()
            || it
                .operator
                .iter()
                .chain([&it.message])
                .any(|it| it.to_lowercase().contains(&search))
    };
    let is_wanted = |it: &&alarms::Event| {
        let may_read = with_audit || !matches!(it.topic, Topic::Audit | Topic::Config);
        may_read
            && it.unix_ms >= from
            && topic.is_none_or(|topic| topic == it.topic.as_str())
            && is_found(it)
    };
    let events = journal.events.iter().map(Arc::as_ref);
    let wanted: Vec<_> = events.filter(is_wanted).collect();
    let row = |it: &&alarms::Event| event_row(ctx, it, shelves.as_ref());
    let older = match filter.limit {
        0 => 0,
        limit => wanted.len().saturating_sub(limit as usize),
    };
    Ok(EventsReply {
        events: wanted.iter().skip(older).map(row).collect(),
        matched: wanted.len().try_into().unwrap_or(u64::MAX),
        ..EventsReply::default()
    })
}

pub(crate) fn event_row(
    ctx: &NodeView,
    it: &alarms::Event,
    shelves: Option<&AlarmShelves<'_>>,
) -> Event {
    let key = it.alarm.as_ref().map(|(_, key)| key);
    let definition = key.map(|key| AlarmDefinition::for_kind(&key.kind));
    Event {
        sequence: it.sequence,
        node: it.node.clone(),
        at_unix_ms: it.unix_ms,
        topic: it.topic.as_str().to_owned(),
        severity: it.severity.as_str().to_owned(),
        by: it.operator.clone(),
        revision: it.committed_config_revision(),
        message: it.message.clone(),
        change: it.alarm.as_ref().map(|(change, _)| (*change).to_owned()),
        source: key.map(|key| alarm_source(ctx, key)),
        category: definition.map(|it| it.category.as_str().to_owned()),
        shelved: key.and_then(|key| shelves?.shelving_reason(key, &it.message)),
    }
}

pub(crate) fn alarm_id(ctx: &NodeView, raised_by: &str, number: u64) -> String {
    format!("{raised_by}.{}:{number}", ctx.identity.router)
}

/// All active alarms, sorted by descending severity and then oldest first.
pub(crate) fn active_alarms(ctx: &NodeView) -> Vec<(AlarmKey, Alarm)> {
    let (snapshot, valid) = (ctx.monitoring.snapshot.cloned(), ctx.valid_config());
    let shelves = shelving_rules(ctx, &valid);
    let mut all: Vec<_> = snapshot.view.alarms.iter().collect();
    let severity = |key: &AlarmKey| AlarmDefinition::for_kind(&key.kind).severity;
    all.sort_by_key(|(key, it)| (Reverse(severity(key)), it.raising_entry_sequence));
    let row = |(key, alarm): (&AlarmKey, &alarms::Alarm)| {
        let definition = AlarmDefinition::for_kind(&key.kind);
        // Prefer the condition's current message to the one that raised the alarm.
        let found = snapshot.fault_conditions.iter().find(|it| it.key == *key);
        let message = found.map_or(&alarm.message, |it| &it.message);
        let (acknowledged_by, comment) = alarm.ack_operator_and_comment.clone().unzip();
        let next_step = found.and_then(|it| it.next_step.as_deref());
        let shelves = shelves.as_ref();
        let row = Alarm {
            id: alarm_id(ctx, &alarm.raised_by_node, alarm.raising_entry_sequence),
            at_unix_ms: alarm.unix_ms,
            severity: definition.severity.as_str().to_owned(),
            source: alarm_source(ctx, key),
            category: definition.category.as_str().to_owned(),
            kind: key.kind.clone(),
            message: message.clone(),
            cause: definition.cause.to_owned(),
            impact: definition.impact.to_owned(),
            next_step: next_step.unwrap_or(definition.next_step).to_owned(),
            seen_by: alarm.reporting_nodes.iter().cloned().collect(),
            acknowledged_by,
            caused_by: None,
            comment: comment.unwrap_or_default(),
            shelved: shelves.and_then(|it| it.shelving_reason(key, &alarm.message)),
        };
        (key.clone(), row)
    };
    let mut all: Vec<_> = all.into_iter().map(row).collect();
    let rows = all.iter_mut().map(|(_, it)| it);
    set_root_causes(rows.filter(|it| it.shelved.is_none()).collect());
    all
}

fn set_root_causes(shown: Vec<&mut Alarm>) {
    let kinds: Vec<_> = shown.iter().map(|it| it.kind.as_str()).collect();
    let causes = alarms::root_cause_indices(&kinds).into_iter();
    let ids: Vec<_> = causes.map(|it| Some(shown.get(it?)?.id.clone())).collect();
    for (alarm, id) in shown.into_iter().zip(ids) {
        alarm.caused_by = id;
    }
}

pub(crate) fn shelving_rules<'a>(
    ctx: &NodeView,
    valid: &'a Operational,
) -> Option<AlarmShelves<'a>> {
    let router = valid.router(&ctx.identity.router)?;
    Some(AlarmShelves::new(
        &valid.authority().alarm_suppression_rules,
        router,
    ))
}

fn alarm_source(ctx: &NodeView, key: &AlarmKey) -> String {
    key.node.as_ref().unwrap_or(&ctx.identity.router).clone()
}

/// Finds the alarm with the full ID `id`, or the only alarm whose number is `id`.
pub(crate) fn find_alarm<'a>(
    all: &'a [(AlarmKey, Alarm)],
    id: &str,
) -> Result<&'a (AlarmKey, Alarm), ApiError> {
    let has_id = |it: &Alarm| it.id == id || it.id.rsplit(':').next() == Some(id);
    let mut found = all.iter().filter(|(_, it)| has_id(it));
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (Some(one), Some(other)) => Err(refused(&format!(
            "'{id}' may be {} or {}: give the full ID",
            one.1.id, other.1.id
        ))),
        (None, _) => Err(refused(&format!(
            "no alarm '{id}' is active: see 'tandem show alarms'"
        ))),
    }
}
