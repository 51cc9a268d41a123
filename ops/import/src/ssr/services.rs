//! Converts SSR's services and service-policies.

use crate::report::{NoteKind, Report};
use crate::statement::Statement;

pub(super) fn convert(authority: &mut Statement, report: &mut Report) {
    for relay in authority.take_if("service", |it| {
        it.value("application-type") == Some("dhcp-relay")
    }) {
        report.note(
            NoteKind::Changed,
            &relay,
            "replaced by 'dhcp-relay' on the interfaces whose tenant it names and allows",
        );
        for router in authority.all_mut("router") {
            convert_relay(&relay, router, report);
        }
    }
    for service in authority.all_mut("service") {
        service.take_if("application-type", |it| it.arg() == "generic");
        if service.value("scope") != Some("public") {
            report.dropped(
                &service.take("tenant"),
                "add an access-policy if this tenant needs the service",
            );
        }
        convert_transports(service);
    }
    authority
        .all_mut("session-type")
        .into_iter()
        .for_each(convert_transports);
    for policy in authority.all_mut("service-policy") {
        for (position, vector) in (0..).zip(policy.all_mut("vector")) {
            match vector.value("priority") {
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

fn convert_transports(parent: &mut Statement) {
    for transport in parent.all_mut("transport") {
        let number = match transport.arg() {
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

fn convert_relay(relay: &Statement, router: &mut Statement, report: &mut Report) {
    let deliveries = router.take_if("service-route", |it| {
        it.value("service-name") == Some(relay.arg())
    });
    report.dropped(
        &deliveries,
        "the relay reaches its servers by the routing table",
    );
    if relay.value("enabled") == Some("false") {
        return;
    }
    let servers: Vec<_> = deliveries
        .iter()
        .flat_map(|it| [it.all("nat-target"), it.all("next-hop target-address")].concat())
        .map(|it| Statement::new("dhcp-relay", &[it.arg()]))
        .collect();
    let mut allowed = relay.all("access-policy");
    allowed.retain(|it| {
        it.value("permission")
            .is_none_or(|permission| permission == "allow")
    });
    for interface in router.all_mut("node device-interface network-interface") {
        if allowed
            .iter()
            .any(|it| interface.value("tenant") == Some(it.arg()))
        {
            interface.body.extend(servers.iter().cloned());
        }
    }
}
