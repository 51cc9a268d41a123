//! Converts SSR's services, service-routes and service-policies.

use std::collections::BTreeSet;

use super::filter::{report_unknown, review_placeholder};
use crate::report::{ImportNotes, NoteKind};
use crate::statement::{Statement, placeholder};

pub(super) fn convert_services(authority: &mut Statement, report: &mut ImportNotes) {
    for router in authority.find_all_mut("router") {
        omit_disabled_routes(router, report);
    }
    let is_relay = |it: &Statement| it.child_value("application-type") == Some("dhcp-relay");
    for relay in authority.take_if("service", is_relay) {
        let message = "replaced by 'dhcp-relay' on the interfaces whose tenant it names and allows";
        report.add_note(NoteKind::Changed, &relay, message);
        for restriction in relay.find_all("applies-to") {
            report_unknown(restriction, true, report);
        }
        for router in authority.find_all_mut("router") {
            convert_dhcp_relay(&relay, router, report);
        }
    }
    for route in authority.find_all_mut("router service-route") {
        convert_targets_to_nat_target(route, report);
    }
    for service in authority.find_all_mut("service") {
        service.take_if("application-type", |it| it.first_arg() == "generic");
        if service.child_value("scope") != Some("public") {
            let message = "add an access-policy if this tenant needs the service";
            report.note_dropped(&service.take("tenant"), message);
        }
        convert_transports(service);
        convert_access(service, report);
    }
    for session_type in authority.find_all_mut("session-type") {
        convert_transports(session_type);
    }
    for policy in authority.find_all_mut("service-policy") {
        for (position, vector) in (0..).zip(policy.find_all_mut("vector")) {
            match vector.child_value("priority") {
                Some("never") => {
                    vector.take("priority");
                    vector.set("never", "true");
                }
                Some("ordered") | None => vector.set(
                    "priority",
                    &10_u32.saturating_pow(position).min(999_999).to_string(),
                ),
                Some(_) => {}
            }
        }
    }
}

/// Keeps a public service open to the senders that it does not list, and reports that denials hold more widely.
fn convert_access(service: &mut Statement, report: &mut ImportNotes) {
    let denies = |it: &&Statement| it.child_value("permission") == Some("deny");
    let (denials, allowed): (Vec<_>, Vec<_>) = service
        .find_all("access-policy")
        .into_iter()
        .partition(denies);
    if let Some(denial) = denials.first() {
        let message = "a denial also holds for narrower services, and against an allowed prefix without its tenant";
        report.add_note(NoteKind::Changed, denial, message);
    }
    if service.child_value("scope") == Some("public") && !allowed.is_empty() {
        for everybody in ["0.0.0.0/0", "::/0"] {
            service.get_or_add_block("access-policy", &[everybody]);
        }
    }
}

/// Defines SSR's built-in tenant, if the file uses it.
pub(super) fn define_internal_tenant(authority: &mut Statement, report: &mut ImportNotes) {
    const NAME: &str = "_internal_";
    fn is_used(statement: &Statement) -> bool {
        statement.first_arg().split('@').next() == Some(NAME) || statement.body.iter().any(is_used)
    }
    if is_used(authority) && authority.first_args_at_path("tenant").all(|it| it != NAME) {
        let message = "it is now an ordinary tenant; the router's own traffic needs no service";
        report.add_note(
            NoteKind::Changed,
            authority.add_block("tenant", &[NAME]),
            message,
        );
    }
}

/// Removes disabled service-routes, because Tandem's have no `enabled` leaf. A service without a route drops its
/// packets.
fn omit_disabled_routes(router: &mut Statement, report: &mut ImportNotes) {
    let disabled = router.take_if("service-route", Statement::is_disabled);
    report.note_dropped(&disabled, "it is disabled");
    for route in router.find_all_mut("service-route") {
        route.take_if("enabled", |it| matches!(it.first_arg(), "" | "true"));
    }
}

/// Turns `target-address` into `nat-target`, which applies to all next hops of the route.
fn convert_targets_to_nat_target(route: &mut Statement, report: &mut ImportNotes) {
    let (mut targets, mut is_on_every_hop) = (Vec::new(), true);
    for hop in route.find_all_mut("next-hop") {
        let own = hop.take("target-address");
        is_on_every_hop &= !own.is_empty();
        targets.extend(own);
    }
    let Some(first) = targets.first() else {
        return;
    };
    let all = targets.iter().chain(route.child("nat-target"));
    let addresses: BTreeSet<_> = all.flat_map(|it| &it.args).collect();
    let (kind, message, value) = if is_on_every_hop && addresses.len() == 1 {
        let message = "replaced by 'nat-target' on the service-route";
        (NoteKind::Changed, message, first.first_arg().to_owned())
    } else {
        (
            NoteKind::Security,
            "not carried over: a service-route has one target for all its next hops",
            placeholder("one target-address; add a service-route for each other one"),
        )
    };
    for target in &targets {
        report.add_note(kind, target, message);
    }
    route.set("nat-target", &value);
}

fn convert_transports(parent: &mut Statement) {
    for transport in parent.find_all_mut("transport") {
        let number = match transport.first_arg() {
            "gre" => "47",
            "esp" => "50",
            "pim" => "103",
            _ => continue,
        };
        "ip-protocol".clone_into(&mut transport.name);
        transport.args = vec![number.to_owned()];
        transport.take("protocol");
    }
}

fn convert_dhcp_relay(relay: &Statement, router: &mut Statement, report: &mut ImportNotes) {
    let deliveries = router.take_if("service-route", |it| {
        it.child_value("service-name") == Some(relay.first_arg())
    });
    let message = "the relay reaches its servers by the routing table";
    report.note_dropped(&deliveries, message);
    if relay.is_disabled() {
        return;
    }
    let restriction = relay.child("applies-to").and_then(|it| it.line);
    let paths = ["nat-target", "next-hop target-address"];
    let servers = deliveries.iter().flat_map(|it| {
        paths
            .iter()
            .flat_map(move |path| it.first_args_at_path(path))
    });
    let servers = servers
        .map(|it| restriction.map_or_else(|| it.to_owned(), |line| review_placeholder(it, line)));
    let servers: Vec<_> = servers
        .map(|it| Statement::new("dhcp-relay", &[&it]))
        .collect();
    let mut allowed = relay.find_all("access-policy");
    allowed.retain(|it| it.child_value("permission").is_none_or(|it| it == "allow"));
    for interface in router.find_all_mut("node device-interface network-interface") {
        let tenant = interface.child_value("tenant");
        if allowed.iter().any(|it| tenant == Some(it.first_arg())) {
            interface.body.extend(servers.iter().cloned());
        }
    }
}
