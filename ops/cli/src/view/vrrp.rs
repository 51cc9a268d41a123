//! Renders `show vrrp` and `show vrrp detail`.

use core::fmt::Write as _;

use proto::ops::{InvalidAdverts, VirtualRouter, VrrpReply};

use crate::render::{
    TableBuilder, format_duration_ms, format_micros, format_timestamp, or_unknown,
};
use crate::view::{View, ViewOptions};

impl View for VrrpReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if options.detailed {
            let blocks: Vec<_> = self.virtual_routers.iter().map(detail_block).collect();
            return blocks.join("\n");
        }
        TableBuilder::new(&self.virtual_routers)
            .column("Node", |_| &self.node)
            .column("Interface", |it| &it.interface)
            .column("VRID", |it| it.vrid)
            .column("Family", |it| &it.family)
            .column("State", |it| &it.state)
            .column("Priority", |it| {
                format!("{} / {}", it.priority_configured, it.priority_effective)
            })
            .column("Interval", |it| format!("{} ms", it.interval_ms))
            .optional_column("Active router", |it| it.active_router.as_ref())
            .column("Transitions", |it| it.transitions)
            .optional_column("Last change", |it| {
                it.last_change_unix_ms.map(format_timestamp)
            })
            .column("Sent", |it| it.adverts_sent)
            .column("Received", |it| it.adverts_received)
            .column("Invalid", |it| it.adverts_invalid)
            .column("GARPs sent", |it| it.garps_sent)
            .render(options.rows)
    }
}

/// Formats the details of one virtual router, in the order useful for troubleshooting.
fn detail_block(router: &VirtualRouter) -> String {
    let (interface, vrid, family) = (&router.interface, router.vrid, &router.family);
    let mut text = format!("{interface}: virtual router {vrid}, {family}\n");
    let properties = [state_properties(router), advertisement_properties(router)];
    for (name, value) in properties.concat() {
        let _infallible = writeln!(text, "  {:<30}{value}", format!("{name}:"));
    }
    text
}

fn state_properties(router: &VirtualRouter) -> [(&'static str, String); 7] {
    let (configured, effective) = (router.priority_configured, router.priority_effective);
    let priority = format!("{configured} configured, {effective} effective");
    let since = or_unknown(router.last_change_unix_ms.map(format_timestamp));
    let link = if router.link_up { "up" } else { "down" };
    let (ms, down_interval) = (router.interval_ms, format_micros(router.down_interval_us));
    let interval = format!("{ms} ms, takes over after {down_interval}");
    let taken = match router.transitions {
        0 => "never active".to_owned(),
        1 => "once active".to_owned(),
        more => format!("{more} times active"),
    };
    [
        ("State", format!("{} since {since}, {taken}", router.state)),
        ("Device", format!("{}, link {link}", router.device)),
        ("Virtual addresses", router.addresses.join(", ")),
        ("Virtual MAC", router.mac.clone()),
        ("Primary address", router.source.clone()),
        ("Priority", priority),
        ("Interval", interval),
    ]
}

fn advertisement_properties(router: &VirtualRouter) -> [(&'static str, String); 7] {
    let active = match &router.active_router {
        Some(active) if *active == router.source => "this node".to_owned(),
        active => {
            let elapsed = router.heard_ms.map(format_duration_ms);
            let ago = or_unknown(elapsed.map(|it| format!("heard {it} ago")));
            format!("{}, {ago}", or_unknown(active.as_ref()))
        }
    };
    let sent = format!("{}, {} failed", router.adverts_sent, router.send_errors);
    let resigned = router.resignations_received;
    let received = format!("{}, {resigned} with priority 0", router.adverts_received);
    let mismatches = router.other_addresses.to_string();
    let checksums = router.pseudo_header_checksums.to_string();
    [
        ("Active router", active),
        ("Sent", sent),
        ("Received", received),
        ("Invalid", invalid_adverts_text(&router.invalid)),
        ("Address list mismatches", mismatches),
        ("Checksum with pseudo-header", checksums),
        ("Announcements sent", router.garps_sent.to_string()),
    ]
}

fn invalid_adverts_text(invalid: &[InvalidAdverts]) -> String {
    if invalid.is_empty() {
        return "none".to_owned();
    }
    let each = |one: &InvalidAdverts| format!("{} {}", one.count, one.reason);
    invalid.iter().map(each).collect::<Vec<_>>().join(", ")
}
