//! Renders `show alarms`, `show events` and alarm acknowledgements.

use proto::ops::{AcknowledgeAlarmsReply, Alarm, AlarmsReply, Event, EventsReply};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_timestamp, render_table};
use crate::view::{View, ViewOptions};

const MESSAGE_WIDTH: usize = 64;

pub(crate) fn alarms_table(reply: &AlarmsReply, options: ViewOptions) -> String {
    let row = |it: &Alarm| {
        let seen = affixed_or_empty("\nacknowledged by ", it.acknowledged_by.as_ref(), "");
        let cause = affixed_or_empty("caused by ", it.caused_by.as_ref(), ": ");
        let cells = [
            &it.id,
            &format_timestamp(it.at_unix_ms),
            &it.severity,
            &it.source,
            &it.category,
            &(wrap_message(&(cause + &it.message)) + &seen),
        ];
        cells.into_iter().chain(&it.shelved).cloned().collect()
    };
    let mut rows: Vec<Vec<String>> = Vec::new();
    for cause in reply.alarms.iter().filter(|it| it.caused_by.is_none()) {
        rows.push(row(cause));
        let is_effect = |it: &&Alarm| it.caused_by.as_ref() == Some(&cause.id);
        rows.extend(reply.alarms.iter().filter(is_effect).map(row));
    }
    let mut titles = vec!["ID", "Time", "Severity", "Source", "Category", "Message"];
    if reply.alarms.iter().any(|it| it.shelved.is_some()) {
        titles.push("Reason");
    }
    let table = render_table(&titles, &rows, options.rows);
    format!("{table}\nThere are {} shelved alarms\n", reply.shelved)
}

pub(crate) fn alarm_details(reply: &AlarmsReply, _: ViewOptions) -> String {
    let block = |it: &Alarm| {
        let alarm = format!("{} ({}, {})", it.kind, it.severity, it.category);
        let source = format!("{}, seen by {}", it.source, it.seen_by.join(" and "));
        let by = it.acknowledged_by.as_ref();
        let acknowledged = by.map(|by| format!("by {by}  {}", it.comment));
        let lines = [
            ("ID", Some(it.id.clone())),
            ("Since", Some(format_timestamp(it.at_unix_ms))),
            ("Alarm", Some(alarm)),
            ("Source", Some(source)),
            ("Message", Some(it.message.clone())),
            ("Cause", Some(it.cause.clone())),
            ("Caused by", it.caused_by.clone()),
            ("Impact", Some(it.impact.clone())),
            ("Next step", Some(it.next_step.clone())),
            ("Acknowledged", acknowledged),
            ("Shelved", it.shelved.clone()),
        ];
        let line = |(name, text): (&str, Option<String>)| {
            let text = wrap_message(&text?).replace('\n', &format!("\n{:15}", ""));
            Some(format!(" {name:<14}{text}\n"))
        };
        lines.into_iter().filter_map(line).collect::<String>()
    };
    reply.alarms.iter().map(block).collect()
}

pub(crate) fn events_table(reply: &EventsReply, _: ViewOptions) -> String {
    let message = |it: &Event| {
        let change = affixed_or_empty("", it.change.as_ref(), ": ").to_uppercase();
        let by = affixed_or_empty("", it.by.as_ref(), ": ");
        wrap_message(&format!("{by}{change}{}", it.message))
    };
    let table = TableBuilder::new(&reply.events)
        .column("Sequence", |it| it.sequence)
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Node", |it| &it.node)
        .column("Topic", |it| &it.topic)
        .column("Severity", |it| &it.severity)
        .column("Message", message);
    table.render(RowLimit::All) + &truncation_note(reply)
}

pub(crate) fn alarm_events_table(reply: &EventsReply, _: ViewOptions) -> String {
    let message =
        |it: &Event| wrap_message(&it.message) + &affixed_or_empty("\nby ", it.by.as_ref(), "");
    let table = TableBuilder::new(&reply.events)
        .column("Router", |_| &reply.router)
        .column("Node", |it| &it.node)
        .column("Event Type", |it| it.change.as_deref().unwrap_or(""))
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Severity", |it| &it.severity)
        .column("Source", |it| it.source.as_deref().unwrap_or(""))
        .column("Category", |it| it.category.as_deref().unwrap_or(""))
        .column("Message", message)
        .column("Shelved Status", |it| it.shelved.as_deref().unwrap_or(""));
    table.render(RowLimit::All) + &truncation_note(reply)
}

/// Returns `text` between `prefix` and `suffix`, or an empty string if `text` is `None`.
fn affixed_or_empty(prefix: &str, text: Option<&String>, suffix: &str) -> String {
    text.map_or_else(String::new, |text| format!("{prefix}{text}{suffix}"))
}

impl View for AcknowledgeAlarmsReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let ids = self.ids.join(", ");
        format!("Acknowledged: {ids}. An alarm stays active until its cause clears.\n")
    }
}

fn truncation_note(reply: &EventsReply) -> String {
    let shown = u64::try_from(reply.events.len()).unwrap_or(u64::MAX);
    if shown >= reply.matched {
        return String::new();
    }
    let matched = reply.matched;
    format!("The newest {shown} of {matched} are shown: use --rows all for the rest\n")
}

/// Wraps `text` between words at `MESSAGE_WIDTH` characters.
fn wrap_message(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let has_room = |line: &str| line.chars().count() + word.chars().count() < MESSAGE_WIDTH;
        match lines.last_mut().filter(|line| has_room(line)) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}
