//! Sample alarms and history: the provider link failed a minute ago, and node a sends heartbeats but answers
//! no API calls.

use ops::{ApiError, HistoryQuery};
use proto::ops::{
    AcknowledgeAlarmsReply, AcknowledgeAlarmsRequest, Alarm, AlarmsReply, CompareConfigReply,
    CompareConfigRequest, ConfigChange, ConfigHistoryReply, ConfigSchemaReply, ConfigVersion,
    ConfirmConfigReply, ConfirmConfigRequest, Event, EventsReply, Gap, KeptMetric,
    PreviewConfigReply, PreviewConfigRequest, QueryStatsRequest, RetentionReply, RetentionTier,
    SeriesHistory, ShowAlarmsRequest, ShowConfigCommittedRequest, ShowConfigHistoryRequest,
    ShowConfigSchemaRequest, ShowEventsRequest, ShowRetentionRequest, StatPoint, StatsHistoryReply,
};

use super::{MockHandlers, NOW_MS};

const MINUTE_MS: u64 = 60_000;
const LINK_DOWN_MESSAGE: &str = "interface wan is operationally down";

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|_: ShowConfigHistoryRequest, _| Ok(config_history_reply()));
    calls.register(|it: CompareConfigRequest, _| Ok(compare_config_reply(it.old)));
    calls.register(|_: ShowConfigCommittedRequest, _| super::config_reply(None));
    calls.register(|it: PreviewConfigRequest, _| Ok(preview_config_reply(it)));
    calls.register(|_: ShowConfigSchemaRequest, _| Ok(ConfigSchemaReply::default()));
    calls.register(|_: ConfirmConfigRequest, _| Ok(confirm_config_reply()));
    calls.register(|it: ShowAlarmsRequest, _| Ok(alarms_reply(it.shelved)));
    calls.register(|it: AcknowledgeAlarmsRequest, _| Ok(acknowledge_alarms_reply(it.ids)));
    calls.register(|it: ShowEventsRequest, _| Ok(events_reply(&it)));
    calls.register(|it: QueryStatsRequest, _| {
        HistoryQuery::try_from(it)
            .map(stats_history_reply)
            .map_err(ApiError::invalid)
    });
    calls.register(|_: ShowRetentionRequest, _| Ok(metrics_retention_reply()));
}

fn config_history_reply() -> ConfigHistoryReply {
    let commit = |revision, comment: &str| ConfigVersion {
        revision,
        author: "ann (uid 1000)".into(),
        at_unix_ms: NOW_MS - (4 - revision) * MINUTE_MS,
        comment: comment.into(),
        ..ConfigVersion::default()
    };
    let on_trial = ConfigVersion {
        trial: Some("open".into()),
        confirm_by_unix_ms: Some(NOW_MS + MINUTE_MS),
        ..commit(3, "new provider")
    };
    ConfigHistoryReply {
        commits: vec![on_trial, commit(2, "")],
        ..ConfigHistoryReply::default()
    }
}

fn compare_config_reply(old: Option<u64>) -> CompareConfigReply {
    let changes = vec![ConfigChange {
        line: "delete config authority tenant guest".into(),
        disturbs: "none".into(),
    }];
    CompareConfigReply {
        old: old.unwrap_or(2),
        new: 3,
        changes,
        ..CompareConfigReply::default()
    }
}

fn preview_config_reply(request: PreviewConfigRequest) -> PreviewConfigReply {
    PreviewConfigReply {
        text: request.text.unwrap_or_default(),
        ..PreviewConfigReply::default()
    }
}

fn confirm_config_reply() -> ConfirmConfigReply {
    ConfirmConfigReply {
        revision: 3,
        ..ConfirmConfigReply::default()
    }
}

fn alarms_reply(shelved: bool) -> AlarmsReply {
    let alarm = Alarm {
caused_by: None,
            id: "a.branch:41".into(),
            at_unix_ms: NOW_MS - MINUTE_MS,
            severity: "critical".into(),
            source: "a".into(),
            category: "interface".into(),
            kind: "interface-down".into(),
            message: LINK_DOWN_MESSAGE.into(),
            cause: "An interface has no link.".into(),
            impact: "This node forwards nothing by it, except through the other node, which has a link of its own.".into(),
            next_step: "Look at the cable.".into(),
            seen_by: vec!["a".into()],
            acknowledged_by: (!shelved).then(|| "ann (uid 1000)".into()),
            comment: "the provider knows".into(),
            shelved: shelved.then(|| "shelf works".into()),
        };
    AlarmsReply {
        alarms: vec![alarm],
        shelved: 1,
        ..AlarmsReply::default()
    }
}

fn acknowledge_alarms_reply(ids: Vec<String>) -> AcknowledgeAlarmsReply {
    AcknowledgeAlarmsReply {
        ids,
        ..AcknowledgeAlarmsReply::default()
    }
}

fn events_reply(filter: &ShowEventsRequest) -> EventsReply {
    let added = Event {
        sequence: 41,
        node: "a".into(),
        at_unix_ms: NOW_MS - MINUTE_MS,
        topic: "alarm".into(),
        severity: "critical".into(),
        message: LINK_DOWN_MESSAGE.into(),
        change: Some("add".into()),
        source: Some("a".into()),
        category: Some("interface".into()),
        ..Event::default()
    };
    let ordered = Event {
        sequence: 42,
        node: "b".into(),
        at_unix_ms: NOW_MS - 1_000,
        topic: "audit".into(),
        severity: "info".into(),
        by: Some("ann (uid 1000)".into()),
        message: "Switchover force=true".into(),
        ..Event::default()
    };
    let mut events = vec![added, ordered];
    events.retain(|it| filter.topic.as_ref().is_none_or(|topic| *topic == it.topic));
    EventsReply {
        events,
        matched: 7,
        ..EventsReply::default()
    }
}

fn stats_history_reply(query: HistoryQuery) -> StatsHistoryReply {
    let at = |minute: u64| NOW_MS - (5 - minute) * MINUTE_MS;
    let point = |minute, max| StatPoint {
        from_unix_ms: at(minute),
        to_unix_ms: at(minute + 1),
        min: 2.0,
        max,
        sum: 1_000.0,
        count: 48,
        ..StatPoint::default()
    };
    let series = SeriesHistory {
        metric: "cpu usage".into(),
        node: "a".into(),
        labels: vec!["highway".into(), "SessionProc-00".into()],
        unit: "%".into(),
        whole: Some(point(0, 80.0)),
        value: query.aggregate_function.as_ref().map(|_| 71.5),
        points: vec![
            point(0, 5.0),
            point(1, 40.0),
            point(3, 80.0),
            point(4, 20.0),
        ],
        gaps: vec![Gap {
            from_unix_ms: at(2),
            to_unix_ms: at(3),
        }],
    };
    StatsHistoryReply {
        title: "Process Thread Metrics".into(),
        labels: vec!["process-name".into(), "thread-name".into()],
        tier: "short".into(),
        from_unix_ms: NOW_MS - query.lookback.as_secs() * 1_000,
        function: query.aggregate_function,
        series: vec![series],
        ..StatsHistoryReply::default()
    }
}

fn metrics_retention_reply() -> RetentionReply {
    let off = RetentionTier {
        tier: "long".into(),
        of_node: "a".into(),
        ..RetentionTier::default()
    };
    let short = RetentionTier {
        tier: "short".into(),
        interval_ms: Some(5_000),
        duration_ms: Some(60 * MINUTE_MS),
        series: 312,
        disk_bytes: 2_400_000,
        since_unix_ms: Some(NOW_MS - 60 * MINUTE_MS),
        ..off.clone()
    };
    let kept = KeptMetric {
        profile: "load".into(),
        retention: "short".into(),
        metric: "/stats/system/cpu/usage".into(),
        description: "For sizing".into(),
    };
    RetentionReply {
        tiers: vec![short, off],
        kept: vec![kept],
        series_budget: 20_000,
        ..RetentionReply::default()
    }
}
