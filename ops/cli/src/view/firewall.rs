//! Renders `show firewall`.

use proto::ops::{FirewallEntry, FirewallReply, FirewallSet};

use crate::render::{TableBuilder, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for FirewallReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let list = |heading: &str, title: &'static str, all: &[FirewallEntry]| {
            format!("{heading}:\n{}", entries_table(title, all, options))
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
            let table = TableBuilder::new(&self.sets)
                .column("Set", |it| &it.name)
                .column("Type", |it| &it.kind)
                .column("Values", format_set_values)
                .optional_column("Fetched", |it| it.fetched)
                .optional_column("Last Fetch", |it| it.fetched_unix_ms.map(format_timestamp))
                .optional_column("Checksum", |it| it.checksum.as_ref())
                .optional_column("Error", |it| it.error.as_ref());
            parts.push(format!("Sets:\n{}", table.render(options.rows)));
        }
        if !self.assertions.is_empty() {
            let table = TableBuilder::new(&self.assertions)
                .column("Assertion", |it| wrap_conditions(&it.name))
                .column("Reaches", |it| wrap_conditions(&it.action))
                .column("Source", |it| wrap_conditions(&it.source))
                .column("Destination", |it| wrap_conditions(&it.destination))
                .column("Transport", |it| wrap_conditions(&it.transport));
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

fn entries_table(title: &'static str, all: &[FirewallEntry], options: ViewOptions) -> String {
    TableBuilder::new(all)
        .column(title, |it| &it.name)
        .column("Action", |it| &it.action)
        .column("Source", |it| wrap_conditions(&it.source))
        .column("Destination", |it| wrap_conditions(&it.destination))
        .column("Transport", |it| wrap_conditions(&it.transport))
        .optional_column("Hits", |it| it.hits)
        .column("Options", options_cell)
        .render(options.rows)
}

fn options_cell(entry: &FirewallEntry) -> String {
    let targets = entry.targets.iter().map(|it| format!("forward to {it}"));
    let mut options: Vec<_> = targets.chain(entry.options.iter().cloned()).collect();
    options.extend(entry.rate_limited.map(|it| format!("{it} rate-limited")));
    options.extend(entry.description.as_ref().map(|text| format!("# {text}")));
    options.join("\n")
}

/// Puts each `;`-separated firewall condition, and each value of a long one, on its own line.
pub(super) fn wrap_conditions(conditions: &str) -> String {
    const MAX_CELL_WIDTH: usize = 32;
    let parts = conditions.split("; ").map(|it| {
        if it.len() > MAX_CELL_WIDTH {
            it.replace(", ", ",\n")
        } else {
            it.to_owned()
        }
    });
    parts.collect::<Vec<_>>().join("\n")
}

fn format_set_values(set: &FirewallSet) -> String {
    let more = set.value_count.saturating_sub(set.values.len() as u64);
    let more = (more > 0).then(|| format!("and {more} more"));
    let values: Vec<_> = set.values.iter().cloned().chain(more).collect();
    values.join("\n")
}
