//! Renders one `tandem top` screen as plain text. The layout fits 80 columns by 24 rows and needs no colour.

use proto::ops::{Event, Interface, Processor};

use super::{NodeSample, TopSample};
use crate::render::{format_micros, format_timestamp, or_unknown};
use crate::view::format_metric_value;

/// Renders the lines for a terminal of the given size, with `footer` last. Content that does not fit is omitted,
/// starting with the oldest events.
pub(super) fn render_screen(
    sample: &TopSample,
    before: Option<&TopSample>,
    (columns, rows): (u16, u16),
    footer: &str,
) -> Vec<String> {
    let [width, height] = [columns, rows].map(|it| usize::from(it).saturating_sub(1));
    let rule = |title: &str| format!("{:─<width$}", format!("── {title} "));
    let mut lines = header_lines(sample, width);
    let half = width / 2;
    // Limit the thread rows so that a few rows remain for alarms.
    let threads = height.saturating_sub(14).max(1);
    let mut panes = sample.nodes.iter().map(|node| {
        let earlier =
            before.and_then(|before| before.nodes.iter().find(|it| it.ha.node == node.ha.node));
        node_pane(node, earlier, half.saturating_sub(1), threads)
    });
    let silent = sample.silent.iter();
    let silent = silent.map(|name| format!("── {name}: DOES NOT ANSWER"));
    let left = panes.next().unwrap_or_default();
    let right = panes.next().unwrap_or_else(|| silent.collect());
    for row in 0..left.len().max(right.len()) {
        let [left, right] = [&left, &right].map(|pane| pane.get(row).map_or("", String::as_str));
        let left = truncate(left, half.saturating_sub(1));
        lines.push(format!("{left:<half$} {right}"));
    }
    let (count, shelved) = (sample.alarms.alarms.len(), sample.alarms.shelved);
    lines.push(rule(&format!("Alarms: {count}, and {shelved} shelved")));
    for it in &sample.alarms.alarms {
        lines.push(format!("{:<8} {} {}", it.severity, it.source, it.message));
    }
    lines.push(rule("Events, newest first"));
    lines.extend(sample.events.events.iter().rev().map(event_line));
    lines.resize(height, String::new());
    lines.push(footer.to_owned());
    let fit = |line: &String| truncate(line.trim_end(), width);
    lines.iter().map(fit).collect()
}

fn event_line(event: &Event) -> String {
    let words = event.by.iter().chain(&event.change);
    let words: String = words.flat_map(|word| [word, ": "]).collect();
    let timestamp = format_timestamp(event.at_unix_ms);
    let time = timestamp.get(11..).unwrap_or_default();
    format!("{time} {} {words}{}", event.node, event.message)
}

fn header_lines(sample: &TopSample, width: usize) -> Vec<String> {
    let ha = &sample.ha;
    let verdict = format!("{}: {}", ha.router, ha.verdict.to_uppercase());
    let clock = format!("{} UTC at {}", format_timestamp(ha.unix_ms), ha.node);
    let links = ha.links.iter().map(|it| {
        let rtt = or_unknown(it.rtt_us.map(format_micros));
        format!("{} {} {rtt}", it.name, it.state)
    });
    vec![
        format!("{verdict}{clock:>0$}", width.saturating_sub(verdict.len())),
        ha.checks.first().map_or_else(
            || "The pair can tolerate the failure of either node.".to_owned(),
            |worst| worst.found.clone(),
        ),
        format!("HA links: {}", links.collect::<Vec<_>>().join("   ")),
    ]
}

fn node_pane(
    node: &NodeSample,
    earlier: Option<&NodeSample>,
    width: usize,
    threads: usize,
) -> Vec<String> {
    let stat = |name| {
        let stat = node.sessions.stats.iter().find(|it| it.metric == name);
        or_unknown(stat.map(|it| format_metric_value(it.value.round())))
    };
    let title = format!("── {}: {} ", node.ha.node, node.ha.role);
    let (count, rate) = (stat("session-count"), stat("session-arrival-rate"));
    let lag = node.ha.session_lag_ms;
    let sessions = format!("Sessions {count}  +{rate}/s  lag {lag} ms");
    let mut lines = vec![format!("{title:─<width$}"), sessions];
    let all = &node.processors.processors;
    let shown = all.iter().take(threads);
    lines.extend(shown.map(|it| thread_load_line(it, width)));
    if all.len() > threads {
        let (more, average) = (all.len() - threads, node.processors.average_percent);
        lines.push(format!("{more} more; all average {average:.0} %"));
    }
    let name = width.saturating_sub(30).clamp(8, 15);
    lines.push(format!(
        "{:<name$} Link {:>8} {:>8} {:>6}",
        "", "In b/s", "Out b/s", "Drops"
    ));
    for now in &node.interfaces.interfaces {
        let rate = |bytes: fn(&Interface) -> &String| {
            let earlier = &earlier?.interfaces;
            let then = earlier.interfaces.iter().find(|it| it.name == now.name)?;
            let total: u64 = bytes(now).parse().ok()?;
            let more = total.checked_sub(bytes(then).parse().ok()?)?;
            more.saturating_mul(8_000)
                .checked_div(node.interfaces.unix_ms.saturating_sub(earlier.unix_ms))
                .map(abbreviate_count)
        };
        let [received, sent] = [rate(|it| &it.rx_bytes), rate(|it| &it.tx_bytes)].map(or_unknown);
        lines.push(format!(
            "{:<name$} {:<4} {received:>8} {sent:>8} {:>6}",
            truncate(&now.name, name),
            now.oper,
            abbreviate_count(now.drops)
        ));
    }
    lines
}

/// Formats a thread's load as `00 [#####    |  ]  41 %  queue 0`. The full bar is one core, and `|` marks the peak of
/// the last day.
fn thread_load_line(processor: &Processor, width: usize) -> String {
    let cells = u32::try_from(width.saturating_sub(24)).unwrap_or_default();
    let usage = processor.utilization_percent.unwrap_or_default();
    let cell = |index: u32| {
        let [from, to] = [index, index + 1].map(|edge| f64::from(edge) * 100.0 / f64::from(cells));
        let has_peak = (from..to).contains(&processor.peak_percent.min(99.9));
        match (usage > from, has_peak) {
            (true, _) => '#',
            (false, true) => '|',
            (false, false) => ' ',
        }
    };
    let percent = or_unknown(processor.utilization_percent.map(|it| format!("{it:.0}")));
    let number = processor.thread.rsplit('-').next().unwrap_or_default();
    let bar: String = (0..cells).map(cell).collect();
    let queue = abbreviate_count(processor.queue_depth);
    format!("{number} [{bar}] {percent:>3} %  queue {queue}")
}

/// Abbreviates a count with an SI prefix: `999`, `1.0k`, `12.3M`.
fn abbreviate_count(count: u64) -> String {
    let mut units = [(1_000_000_000, 'G'), (1_000_000, 'M'), (1_000, 'k')].into_iter();
    match units.find(|(unit, _)| count >= *unit) {
        Some((unit, mark)) => format!("{}.{}{mark}", count / unit, count % unit * 10 / unit),
        None => count.to_string(),
    }
}

fn truncate(line: &str, width: usize) -> String {
    if line.chars().count() <= width {
        return line.to_owned();
    }
    let kept = line.chars().take(width.saturating_sub(1));
    kept.chain(['…']).collect()
}
