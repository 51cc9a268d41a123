//! Renders traces, recent drops, hit counts and the state of session records.

use proto::ops::{
    DeleteSessionsReply, RecentDropsReply, ServicesReply, SessionRecordsReply, TenantsReply,
    TraceReply,
};

use crate::render::{Table, format_timestamp, or_unknown, property_block};
use crate::view::{View, ViewOptions};

impl View for TraceReply {
    fn body(&self, _: ViewOptions) -> String {
        let detailed = |text: &str, detail: Option<&String>| {
            detail.map_or_else(|| text.to_owned(), |it| format!("{text} ({it})"))
        };
        let steps = [
            ("Ingress", Some(self.ingress.clone())),
            (
                "Tenant",
                Some(detailed(
                    self.tenant.as_deref().unwrap_or("<global>"),
                    self.tenant_origin.as_ref(),
                )),
            ),
            ("Session", self.session.clone()),
            ("Service", self.service.clone()),
            ("Rule", self.rule.clone()),
            ("Route", self.route.clone()),
            ("Destination NAT", self.nat_destination.clone()),
            ("Source NAT", self.nat_source.clone()),
            ("Egress", self.egress.clone()),
            (
                "Next Hop",
                self.next_hop
                    .as_deref()
                    .map(|it| detailed(it, self.next_hop_state.as_ref())),
            ),
            (
                "Verdict",
                Some(detailed(&self.verdict, self.reason.as_ref())),
            ),
        ];
        let steps: Vec<_> = steps
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect();
        let basis = if self.is_candidate {
            ", with the candidate"
        } else {
            ""
        };
        let title = format!(
            "{} {} -> {}{basis}",
            self.protocol, self.source, self.destination
        );
        let notes: String = self
            .notes
            .iter()
            .flat_map(|it| ["Note: ", it.as_str(), "\n"])
            .collect();
        format!(
            "{}\n{}\n{notes}",
            property_block(&title, &steps),
            self.explanation
        )
    }
}

impl View for RecentDropsReply {
    fn body(&self, look: ViewOptions) -> String {
        if self.drops.is_empty() {
            return "This node has no matching drops.\n".to_owned();
        }
        let titles = [
            "Last Drop",
            "Packets",
            "Reason",
            "Interface",
            "Protocol",
            "Source",
            "Destination",
            "Tenant",
            "Service",
            "Rule",
        ];
        let rows = self.drops.iter().map(|it| {
            [
                format_timestamp(it.last_unix_ms),
                it.packets.to_string(),
                it.reason.clone(),
                it.interface.clone(),
                it.protocol.clone(),
                it.source.clone(),
                it.destination.clone(),
                or_unknown(it.tenant.as_ref()),
                or_unknown(it.service.as_ref()),
                or_unknown(it.rule.as_ref()),
            ]
        });
        Table::with_rows(titles, rows).render(look.rows)
    }
}

impl View for ServicesReply {
    fn body(&self, look: ViewOptions) -> String {
        let titles = [
            "Service",
            "Addresses",
            "Transports",
            "Allowed",
            "Denied",
            "Rule",
            "Hits",
        ];
        let rows = self.services.iter().map(|it| {
            let (rules, hits): (Vec<_>, Vec<_>) = it
                .rules
                .iter()
                .map(|rule| (rule.rule.clone(), rule.hits.to_string()))
                .chain(
                    it.multicast_senders
                        .iter()
                        .map(|rule| (format!("sender: {rule}"), "-".to_owned())),
                )
                .unzip();
            let transports = if it.transports.is_empty() {
                "any".to_owned()
            } else {
                lines(&it.transports)
            };
            [
                it.name.clone(),
                lines(&it.addresses),
                transports,
                it.allowed.to_string(),
                it.denied.to_string(),
                lines(&rules),
                lines(&hits),
            ]
        });
        Table::with_rows(titles, rows).render(look.rows)
    }
}

impl View for TenantsReply {
    fn body(&self, look: ViewOptions) -> String {
        let titles = ["Tenant", "Interfaces", "Members", "Allowed", "Denied"];
        let rows = self.tenants.iter().map(|it| {
            [
                it.name.clone(),
                lines(&it.interfaces),
                lines(&it.members),
                it.allowed.to_string(),
                it.denied.to_string(),
            ]
        });
        Table::with_rows(titles, rows).render(look.rows)
    }
}

impl View for SessionRecordsReply {
    fn body(&self, look: ViewOptions) -> String {
        if self.collectors.is_empty() {
            return "No collector of session records is configured.\n".to_owned();
        }
        let titles = [
            "Collector",
            "Format",
            "Target",
            "Sent",
            "Queued",
            "Lost",
            "Error",
        ];
        let rows = self.collectors.iter().map(|it| {
            [
                it.name.clone(),
                it.format.clone(),
                it.target.clone(),
                it.sent.to_string(),
                it.queued.to_string(),
                it.lost.to_string(),
                or_unknown(it.error.as_ref()),
            ]
        });
        format!(
            "{}\nLost before export: {}\nDenials above the rate limit: {}\n",
            Table::with_rows(titles, rows).render(look.rows),
            self.overflowed,
            self.suppressed
        )
    }
}

impl View for DeleteSessionsReply {
    fn body(&self, _: ViewOptions) -> String {
        let warning = self.warning.as_ref().map(|it| format!("warning: {it}\n"));
        format!(
            "Sessions deleted: {}\n{}",
            self.deleted,
            warning.unwrap_or_default()
        )
    }
}

fn lines(values: &[String]) -> String {
    or_unknown((!values.is_empty()).then(|| values.join("\n")))
}
