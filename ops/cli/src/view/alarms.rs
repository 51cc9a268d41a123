//! Renders `show alarms`, `show events` and alarm acknowledgements.

use proto::ops::{AcknowledgeAlarmsReply, Alarm, AlarmsReply, Event, EventsReply};

use crate::args::Rows;
use crate::render::{Table, format_timestamp, render};
use crate::view::{View, ViewOptions};

/// The width at which messages in tables are wrapped.
const MESSAGE_WIDTH: usize = 64;

pub(crate) fn alarms(reply: &AlarmsReply, options: ViewOptions) -> String {
    let row = |it: &Alarm| {
        let seen = it
            .acknowledged_by
            .as_ref()
            .map(|by| format!("\nacknowledged by {by}"))
            .unwrap_or_default();
        let cause = it
            .caused_by
            .as_ref()
            .map(|id| format!("caused by {id}: "))
            .unwrap_or_default();
        let cells = [
            &it.id,
            &format_timestamp(it.at_unix_ms),
            &it.severity,
            &it.source,
            &it.category,
            &(wrap_message(&(cause + &it.message)) + &seen),
        ];
        cells
            .into_iter()
            .chain(&it.shelved)
            .cloned()
            .collect::<Vec<_>>()
    };
    let mut rows = Vec::new();
    for cause in reply.alarms.iter().filter(|it| it.caused_by.is_none()) {
        rows.push(row(cause));
        rows.extend(
            reply
                .alarms
                .iter()
                .filter(|it| it.caused_by.as_ref() == Some(&cause.id))
                .map(row),
        );
    }
    let reason = reply
        .alarms
        .iter()
        .any(|it| it.shelved.is_some())
        .then_some("Reason");
    let titles: Vec<_> = ["ID", "Time", "Severity", "Source", "Category", "Message"]
        .into_iter()
        .chain(reason)
        .collect();
    let table = render(
        &titles,
        &rows.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        options.rows,
    );
    format!("{table}\nThere are {} shelved alarms\n", reply.shelved)
}

pub(crate) fn one_alarm(reply: &AlarmsReply, _: ViewOptions) -> String {
    let block = |it: &Alarm| {
        let lines = [
            ("ID", Some(it.id.clone())),
            ("Since", Some(format_timestamp(it.at_unix_ms))),
            (
                "Alarm",
                Some(format!("{} ({}, {})", it.kind, it.severity, it.category)),
            ),
            (
                "Source",
                Some(format!(
                    "{}, seen by {}",
                    it.source,
                    it.seen_by.join(" and ")
                )),
            ),
            ("Message", Some(it.message.clone())),
            ("Cause", Some(it.cause.clone())),
            ("Caused by", it.caused_by.clone()),
            ("Impact", Some(it.impact.clone())),
            ("Next step", Some(it.next_step.clone())),
            (
                "Acknowledged",
                it.acknowledged_by
                    .as_ref()
                    .map(|by| format!("by {by}  {}", it.comment)),
            ),
            ("Shelved", it.shelved.clone()),
        ];
        let line = |(name, text): (&str, Option<String>)| {
            Some(format!(
                " {name:<14}{}\n",
                wrap_message(&text?).replace('\n', &format!("\n{:15}", ""))
            ))
        };
        lines.into_iter().filter_map(line).collect::<String>()
    };
    reply.alarms.iter().map(block).collect()
}

pub(crate) fn events(reply: &EventsReply, _: ViewOptions) -> String {
    let row = |it: &Event| {
        let change = it
            .change
            .as_ref()
            .map(|change| format!("{}: ", change.to_uppercase()))
            .unwrap_or_default();
        let by = it
            .by
            .as_ref()
            .map(|by| format!("{by}: "))
            .unwrap_or_default();
        let message = wrap_message(&format!("{by}{change}{}", it.message));
        [
            it.sequence.to_string(),
            format_timestamp(it.at_unix_ms),
            it.node.clone(),
            it.topic.clone(),
            it.severity.clone(),
            message,
        ]
    };
    let titles = ["Sequence", "Time", "Node", "Topic", "Severity", "Message"];
    Table::with_rows(titles, reply.events.iter().map(row)).render(Rows::All)
        + &truncation_note(reply)
}

pub(crate) fn alarm_events(reply: &EventsReply, _: ViewOptions) -> String {
    let row = |it: &Event| {
        let [change, source, category, shelved] =
            [&it.change, &it.source, &it.category, &it.shelved]
                .map(|it| it.clone().unwrap_or_default());
        let by = it
            .by
            .as_ref()
            .map(|by| format!("\nby {by}"))
            .unwrap_or_default();
        let message = wrap_message(&it.message) + &by;
        [
            reply.router.clone(),
            it.node.clone(),
            change,
            format_timestamp(it.at_unix_ms),
            it.severity.clone(),
            source,
            category,
            message,
            shelved,
        ]
    };
    let titles = [
        "Router",
        "Node",
        "Event Type",
        "Time",
        "Severity",
        "Source",
        "Category",
        "Message",
        "Shelved Status",
    ];
    Table::with_rows(titles, reply.events.iter().map(row)).render(Rows::All)
        + &truncation_note(reply)
}

impl View for AcknowledgeAlarmsReply {
    fn body(&self, _: ViewOptions) -> String {
        format!(
            "Acknowledged: {}. An alarm stays active until its cause clears.\n",
            self.ids.join(", ")
        )
    }
}

fn truncation_note(reply: &EventsReply) -> String {
    let shown = u64::try_from(reply.events.len()).unwrap_or(u64::MAX);
    if shown >= reply.matched {
        return String::new();
    }
    format!(
        "The newest {shown} of {} are shown: use --rows all for the rest\n",
        reply.matched
    )
}

/// Wraps `text` between words at `MESSAGE_WIDTH` characters.
fn wrap_message(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines
            .last_mut()
            .filter(|line| line.chars().count() + word.chars().count() < MESSAGE_WIDTH)
        {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}
