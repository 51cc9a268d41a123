//! Renders `show firewall`.

use proto::ops::{FirewallEntry, FirewallReply, FirewallSet};

use crate::render::{Columns, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for FirewallReply {
    fn body(&self, options: ViewOptions) -> String {
        let list = |heading: &str, title: &'static str, all: &[FirewallEntry]| {
            format!("{heading}:\n{}", entries(title, all).render(options.rows))
        };
        let mut parts = vec![
            if self.rules.is_empty() {
                "No firewall rule is configured.\n".to_owned()
            } else {
                list("Rules; the first match decides", "Rule", &self.rules)
            },
            list("Other traffic to the router", "Entry", &self.router_policy),
            list("Other transit traffic", "Service", &self.service_policy),
        ];
        if !self.sets.is_empty() {
            let table = Columns::of(&self.sets)
                .column("Set", |it| &it.name)
                .column("Type", |it| &it.kind)
                .column("Values", set_values)
                .optional("Fetched", |it| it.fetched)
                .optional("Last Fetch", |it| it.fetched_unix_ms.map(format_timestamp))
                .optional("Checksum", |it| it.checksum.as_ref())
                .optional("Error", |it| it.error.as_ref());
            parts.push(format!("Sets:\n{}", table.render(options.rows)));
        }
        if !self.assertions.is_empty() {
            let table = Columns::of(&self.assertions)
                .column("Assertion", |it| lines(&it.name))
                .column("Reaches", |it| lines(&it.action))
                .column("Source", |it| lines(&it.source))
                .column("Destination", |it| lines(&it.destination))
                .column("Transport", |it| lines(&it.transport));
            parts.push(format!("Assertions:\n{}", table.render(options.rows)));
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

fn entries<'a>(title: &'static str, all: &'a [FirewallEntry]) -> Columns<&'a FirewallEntry> {
    Columns::of(all)
        .column(title, |it| &it.name)
        .column("Action", |it| &it.action)
        .column("Source", |it| lines(&it.source))
        .column("Destination", |it| lines(&it.destination))
        .column("Transport", |it| lines(&it.transport))
        .optional("Hits", |it| it.hits)
        .column("Options", entry_options)
}

fn entry_options(entry: &FirewallEntry) -> String {
    let targets = entry.targets.iter().map(|it| format!("forward to {it}"));
    let mut options: Vec<_> = targets.chain(entry.options.iter().cloned()).collect();
    options.extend(entry.rate_limited.map(|it| format!("{it} rate-limited")));
    options.extend(entry.description.as_ref().map(|text| format!("# {text}")));
    options.join("\n")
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

fn set_values(set: &FirewallSet) -> String {
    let more = set.value_count.saturating_sub(set.values.len() as u64);
    let more = (more > 0).then(|| format!("and {more} more"));
    let values: Vec<_> = set.values.iter().cloned().chain(more).collect();
    values.join("\n")
}
