//! Renders traces, recent drops, hit counts and the state of session records.

use proto::ops::{
    DeleteSessionsReply, RecentDropsReply, ServicesReply, SessionRecordsReply, TenantsReply,
    TraceReply,
};

use crate::render::{TableBuilder, format_timestamp, or_unknown, property_block};
use crate::view::{View, ViewOptions};

impl View for TraceReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let detailed = |text: &str, detail: Option<&String>| {
            detail.map_or_else(|| text.to_owned(), |it| format!("{text} ({it})"))
        };
        let tenant = self.tenant.as_deref().unwrap_or("<global>");
        let tenant = detailed(tenant, self.tenant_origin.as_ref());
        let next_hop = self.next_hop.as_deref();
        let next_hop = next_hop.map(|it| detailed(it, self.next_hop_state.as_ref()));
        let verdict = detailed(&self.verdict, self.reason.as_ref());
        let steps = [
            ("Ingress", Some(self.ingress.clone())),
            ("Tenant", Some(tenant)),
            ("Session", self.session.clone()),
            ("Service", self.service.clone()),
            ("Rule", self.rule.clone()),
            ("Route", self.route.clone()),
            ("NAT Rule", self.nat_rule.map(|it| it.to_string())),
            ("Destination NAT", self.nat_destination.clone()),
            ("Source NAT", self.nat_source.clone()),
            ("Egress", self.egress.clone()),
            ("Next Hop", next_hop),
            ("Verdict", Some(verdict)),
        ];
        let known = |(name, value): (&'static str, Option<String>)| Some((name, value?));
        let steps: Vec<_> = steps.into_iter().filter_map(known).collect();
        let mut title = format!("{} {} -> {}", self.protocol, self.source, self.destination);
        if self.is_candidate {
            title += ", with the candidate";
        }
        let notes = self.notes.iter().flat_map(|it| ["Note: ", it, "\n"]);
        let (block, notes) = (property_block(&title, &steps), notes.collect::<String>());
        format!("{block}\n{}\n{notes}", self.explanation)
    }
}

impl View for RecentDropsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.drops.is_empty() {
            return "This node has no matching drops.\n".to_owned();
        }
        TableBuilder::new(&self.drops)
            .column("Last Drop", |it| format_timestamp(it.last_unix_ms))
            .column("Packets", |it| it.packets)
            .column("Reason", |it| &it.reason)
            .column("Interface", |it| &it.interface)
            .column("Protocol", |it| &it.protocol)
            .column("Source", |it| &it.source)
            .column("Destination", |it| &it.destination)
            .optional_column("Tenant", |it| it.tenant.as_ref())
            .optional_column("Service", |it| it.service.as_ref())
            .optional_column("Rule", |it| it.rule.as_ref())
            .render(options.rows)
    }
}

impl View for ServicesReply {
    fn render_body(&self, options: ViewOptions) -> String {
        TableBuilder::new(&self.services)
            .column("Service", |it| &it.name)
            .column("Addresses", |it| multiline_cell(&it.addresses))
            .column("Transports", |it| {
                if it.transports.is_empty() {
                    "any".to_owned()
                } else {
                    multiline_cell(&it.transports)
                }
            })
            .column("Allowed", |it| it.allowed)
            .column("Denied", |it| it.denied)
            .column("Rule", |it| {
                let rules = it.rules.iter().map(|rule| rule.rule.clone());
                let senders = it.multicast_senders.iter();
                let senders = senders.map(|rule| format!("sender: {rule}"));
                multiline_cell(&rules.chain(senders).collect::<Vec<_>>())
            })
            .column("Hits", |it| {
                let rules = it.rules.iter().map(|rule| rule.hits.to_string());
                let senders = it.multicast_senders.iter().map(|_| "-".to_owned());
                multiline_cell(&rules.chain(senders).collect::<Vec<_>>())
            })
            .render(options.rows)
    }
}

impl View for TenantsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        TableBuilder::new(&self.tenants)
            .column("Tenant", |it| &it.name)
            .column("Interfaces", |it| multiline_cell(&it.interfaces))
            .column("Members", |it| multiline_cell(&it.members))
            .column("Allowed", |it| it.allowed)
            .column("Denied", |it| it.denied)
            .render(options.rows)
    }
}

impl View for SessionRecordsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.collectors.is_empty() {
            return "No collector of session records is configured.\n".to_owned();
        }
        let table = TableBuilder::new(&self.collectors)
            .column("Collector", |it| &it.name)
            .column("Format", |it| &it.format)
            .column("Target", |it| &it.target)
            .column("Sent", |it| it.sent)
            .column("Queued", |it| it.queued)
            .column("Lost", |it| it.lost)
            .optional_column("Error", |it| it.error.as_ref());
        format!(
            "{}\nLost before export: {}\nDenials above the rate limit: {}\n",
            table.render(options.rows),
            self.overflowed,
            self.suppressed
        )
    }
}

impl View for DeleteSessionsReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let warning = self.warning.as_ref().map(|it| format!("warning: {it}\n"));
        let warning = warning.unwrap_or_default();
        format!("Sessions deleted: {}\n{warning}", self.deleted)
    }
}

fn multiline_cell(values: &[String]) -> String {
    or_unknown((!values.is_empty()).then(|| values.join("\n")))
}
