//! Renders `show firewall`.

use proto::ops::{FirewallEntry, FirewallReply, FirewallSet};

use crate::render::{Table, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions};

impl View for FirewallReply {
    fn body(&self, look: ViewOptions) -> String {
        let mut parts = vec![
            if self.rules.is_empty() {
                "No firewall rule is configured.\n".to_owned()
            } else {
                entries("Rules; the first match decides", "Rule", &self.rules, look)
            },
            entries(
                "Other traffic to the router",
                "Entry",
                &self.router_policy,
                look,
            ),
            entries(
                "Other transit traffic",
                "Service",
                &self.service_policy,
                look,
            ),
        ];
        if !self.sets.is_empty() {
            let titles = [
                "Set",
                "Type",
                "Values",
                "Fetched",
                "Last Fetch",
                "Checksum",
                "Error",
            ];
            let table = Table::with_rows(titles, self.sets.iter().map(set));
            parts.push(format!("Sets:\n{}", table.render(look.rows)));
        }
        if !self.assertions.is_empty() {
            let titles = ["Assertion", "Reaches", "Source", "Destination", "Transport"];
            let rows = self.assertions.iter().map(|it| {
                [
                    &it.name,
                    &it.action,
                    &it.source,
                    &it.destination,
                    &it.transport,
                ]
                .map(|it| lines(it))
            });
            let table = Table::with_rows(titles, rows);
            parts.push(format!("Assertions:\n{}", table.render(look.rows)));
        }
        if self.omitted > 0 {
            let omitted = self.omitted;
            parts.push(format!(
                "The node omitted {omitted} entries: see 'tandem show config'.\n"
            ));
        }
        parts.join("\n")
    }
}

fn entries(heading: &str, title: &'static str, all: &[FirewallEntry], look: ViewOptions) -> String {
    let titles = [
        title,
        "Action",
        "Source",
        "Destination",
        "Transport",
        "Hits",
        "Options",
    ];
    let row = |it: &FirewallEntry| {
        let targets = it
            .targets
            .iter()
            .map(|target| format!("forward to {target}"));
        let limited = it.rate_limited.map(|count| format!("{count} rate-limited"));
        let description = it.description.as_ref().map(|text| format!("# {text}"));
        let options = targets
            .chain(it.options.iter().cloned())
            .chain(limited)
            .chain(description);
        [
            it.name.clone(),
            it.action.clone(),
            lines(&it.source),
            lines(&it.destination),
            lines(&it.transport),
            or_unknown(it.hits),
            options.collect::<Vec<_>>().join("\n"),
        ]
    };
    let table = Table::with_rows(titles, all.iter().map(row));
    format!("{heading}:\n{}", table.render(look.rows))
}

/// Puts each condition, and each value of a long one, on a line of its own.
fn lines(conditions: &str) -> String {
    const WIDTH: usize = 32;
    let parts = conditions.split("; ").map(|it| {
        if it.len() > WIDTH {
            it.replace(", ", ",\n")
        } else {
            it.to_owned()
        }
    });
    parts.collect::<Vec<_>>().join("\n")
}

fn set(set: &FirewallSet) -> [String; 7] {
    let more = set.value_count.saturating_sub(set.values.len() as u64);
    let more = (more > 0).then(|| format!("and {more} more"));
    let values: Vec<_> = set.values.iter().cloned().chain(more).collect();
    [
        set.name.clone(),
        set.kind.clone(),
        values.join("\n"),
        or_unknown(set.fetched),
        or_unknown(set.fetched_unix_ms.map(format_timestamp)),
        or_unknown(set.checksum.as_ref()),
        or_unknown(set.error.as_ref()),
    ]
}
