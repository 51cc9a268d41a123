//! Renders `show vrrp` and `show vrrp detail`.

use core::fmt::Write as _;

use proto::ops::{InvalidAdverts, VirtualRouter, VrrpReply};

use crate::render::{Table, format_duration_ms, format_timestamp, micros, or_unknown};
use crate::view::{View, ViewOptions};

impl View for VrrpReply {
    fn body(&self, options: ViewOptions) -> String {
        if options.detailed {
            let blocks: Vec<_> = self.virtual_routers.iter().map(detail_block).collect();
            return blocks.join("\n");
        }
        let row = |virtual_router: &VirtualRouter| {
            let VirtualRouter {
                priority_configured,
                priority_effective,
                ..
            } = virtual_router;
            [
                self.node.clone(),
                virtual_router.interface.clone(),
                virtual_router.vrid.to_string(),
                virtual_router.family.clone(),
                virtual_router.state.clone(),
                format!("{priority_configured} / {priority_effective}"),
                format!("{} ms", virtual_router.interval_ms),
                or_unknown(virtual_router.active_router.as_ref()),
                virtual_router.transitions.to_string(),
                or_unknown(virtual_router.last_change_unix_ms.map(format_timestamp)),
                virtual_router.adverts_sent.to_string(),
                virtual_router.adverts_received.to_string(),
                virtual_router.adverts_invalid.to_string(),
                virtual_router.garps_sent.to_string(),
            ]
        };
        let titles = [
            "Node",
            "Interface",
            "VRID",
            "Family",
            "State",
            "Priority",
            "Interval",
            "Active router",
            "Transitions",
            "Last change",
            "Sent",
            "Received",
            "Invalid",
            "GARPs sent",
        ];
        Table::with_rows(titles, self.virtual_routers.iter().map(row)).render(options.rows)
    }
}

/// Formats the details of one virtual router, in the order useful for troubleshooting.
fn detail_block(router: &VirtualRouter) -> String {
    let VirtualRouter {
        interface,
        vrid,
        family,
        ..
    } = router;
    let mut text = format!("{interface}: virtual router {vrid}, {family}\n");
    for (name, value) in state_properties(router)
        .into_iter()
        .chain(advertisement_properties(router))
    {
        // Writing to a String cannot fail.
        let _infallible = writeln!(text, "  {:<30}{value}", format!("{name}:"));
    }
    text
}

fn state_properties(router: &VirtualRouter) -> [(&'static str, String); 7] {
    let VirtualRouter {
        state,
        transitions,
        priority_configured,
        priority_effective,
        interval_ms,
        ..
    } = router;
    let since = or_unknown(router.last_change_unix_ms.map(format_timestamp));
    let link = if router.link_up { "up" } else { "down" };
    let time_limit = micros(router.down_interval_us);
    let taken = match transitions {
        0 => "never active".to_owned(),
        1 => "once active".to_owned(),
        more => format!("{more} times active"),
    };
    [
        ("State", format!("{state} since {since}, {taken}")),
        ("Device", format!("{}, link {link}", router.device)),
        ("Virtual addresses", router.addresses.join(", ")),
        ("Virtual MAC", router.mac.clone()),
        ("Primary address", router.source.clone()),
        (
            "Priority",
            format!("{priority_configured} configured, {priority_effective} effective"),
        ),
        (
            "Interval",
            format!("{interval_ms} ms, takes over after {time_limit}"),
        ),
    ]
}

fn advertisement_properties(router: &VirtualRouter) -> [(&'static str, String); 7] {
    let active = match &router.active_router {
        Some(active) if *active == router.source => "this node".to_owned(),
        active => {
            let ago = or_unknown(
                router
                    .heard_ms
                    .map(|ms| format!("heard {} ago", format_duration_ms(ms))),
            );
            format!("{}, {ago}", or_unknown(active.as_ref()))
        }
    };
    let (received, resigned) = (router.adverts_received, router.resignations_received);
    [
        ("Active router", active),
        (
            "Sent",
            format!("{}, {} failed", router.adverts_sent, router.send_errors),
        ),
        (
            "Received",
            format!("{received}, {resigned} with priority 0"),
        ),
        ("Invalid", invalid(&router.invalid)),
        (
            "Address list mismatches",
            router.other_addresses.to_string(),
        ),
        (
            "Checksum with pseudo-header",
            router.pseudo_header_checksums.to_string(),
        ),
        ("Announcements sent", router.garps_sent.to_string()),
    ]
}

fn invalid(invalid: &[InvalidAdverts]) -> String {
    if invalid.is_empty() {
        return "none".to_owned();
    }
    let each = |one: &InvalidAdverts| format!("{} {}", one.count, one.reason);
    invalid.iter().map(each).collect::<Vec<_>>().join(", ")
}
