//! Derives a service and a service-route from each `port-forward`.

use types::Protocol;

use crate::candidate::{Block, LocatedText};
use crate::findings::Findings;
use crate::schema::authority::{
    ACCESS_POLICY, END_PORT, IP_PROTOCOL, PORT_FORWARD_INTERFACE, PORT_RANGE, PROTOCOL_AND_PORTS,
    SERVICE, SERVICE_ADDRESS, SERVICE_DEFAULT_ACCESS, SERVICE_ENABLED,
};
use crate::schema::kind::term::ParseCondition as _;
use crate::schema::port_forward::{
    ALLOWED_SOURCE, FORWARD_ENABLED, FORWARD_PROTOCOL, FORWARD_SCOPE, PORT_FORWARD, PUBLIC_ADDRESS,
    PUBLIC_INTERFACE, PUBLIC_PORT, SERVER, SERVER_PORT,
};
use crate::schema::router::ROUTER;
use crate::schema::service_route::{
    DNAT_ADDRESS, DNAT_PORT, ROUTE_TENANT, SERVICE_NAME, SERVICE_ROUTE,
};
use crate::schema::{InvalidValue, Leaf};
use crate::valid::{IpProtocol, PortMatch};

pub(super) fn add_services_and_routes(authority: &mut Block, findings: &mut Findings) {
    let routers: Vec<_> = authority
        .blocks(&ROUTER)
        .filter(|it| it.block(&PORT_FORWARD).is_some())
        .cloned()
        .collect();
    for router in &routers {
        for forward in router
            .blocks(&PORT_FORWARD)
            .filter(|it| is_usable(it, findings))
            .collect::<Vec<_>>()
        {
            let name = &forward.key_values;
            if authority.entry(&SERVICE, name).is_some()
                || router.entry(&SERVICE_ROUTE, name).is_some()
            {
                let reason = "a service, a service-route or another port-forward has the same name";
                findings.error(forward.block_problem(reason, "rename one of the two"));
                continue;
            }
            let service = authority.child_or_insert(&SERVICE, name, forward.at);
            service.path.clone_from(&forward.path);
            fill_service(service, forward);
            let router = authority.child_or_insert(&ROUTER, &router.key_values, None);
            let route = router.child_or_insert(&SERVICE_ROUTE, name, forward.at);
            route.path.clone_from(&forward.path);
            route.add_value(&SERVICE_NAME, forward.key().into());
            for pair in [
                (&SERVER, &DNAT_ADDRESS),
                (&SERVER_PORT, &DNAT_PORT),
                (&ROUTE_TENANT, &ROUTE_TENANT),
            ] {
                copy_values(forward, route, pair);
            }
        }
    }
}

/// Whether `forward` is complete and well formed. The check of its values reports the faults that this function does not.
fn is_usable(forward: &Block, findings: &mut Findings) -> bool {
    let mut is_usable = true;
    super::wellformed::check_well_formed(forward, &mut |_| is_usable = false);
    for word in forward.leaf_values(&PUBLIC_PORT) {
        if matches!(PortMatch::parse(&word.text), Ok(PortMatch::Set(_))) {
            let fault = InvalidValue::new(
                "it is not a port",
                "type a number, or a range such as 5000-5010",
            );
            findings.error(forward.invalid_value_problem(&PUBLIC_PORT, word, fault));
            is_usable = false;
        }
    }
    let has_ports = |it| matches!(it, IpProtocol::Number(Protocol::TCP | Protocol::UDP));
    let (reason, next_step) = if !forward.has(&PUBLIC_INTERFACE) && !forward.has(&PUBLIC_ADDRESS) {
        (
            "it has no public address",
            "add public-interface with the name of the uplink",
        )
    } else if forward.has(&PUBLIC_PORT) && !protocols(forward).any(has_ports) {
        ("only TCP and UDP have ports", "add protocol tcp or udp")
    } else {
        return is_usable;
    };
    findings.error(forward.block_problem(reason, next_step));
    false
}

fn protocols(forward: &Block) -> impl Iterator<Item = IpProtocol> {
    forward
        .value_texts(&FORWARD_PROTOCOL)
        .filter_map(|it| IpProtocol::parse(it).ok())
}

fn copy_values(source: &Block, target: &mut Block, (from, to): (&'static Leaf, &'static Leaf)) {
    for word in source.leaf_values(from) {
        target.add_value(to, word.clone());
    }
}

fn fill_service(service: &mut Block, forward: &Block) {
    for pair in [
        (&FORWARD_ENABLED, &SERVICE_ENABLED),
        (&PUBLIC_INTERFACE, &PORT_FORWARD_INTERFACE),
        (&PUBLIC_ADDRESS, &SERVICE_ADDRESS),
        (&FORWARD_SCOPE, &SERVICE_DEFAULT_ACCESS),
    ] {
        copy_values(forward, service, pair);
    }
    if !forward.has(&FORWARD_SCOPE) && !forward.has(&ALLOWED_SOURCE) {
        service.add_value(&SERVICE_DEFAULT_ACCESS, "public".into());
    }
    for source in forward.leaf_values(&ALLOWED_SOURCE) {
        service.child_or_insert(&ACCESS_POLICY, core::slice::from_ref(source), source.at);
    }
    let word = |text: String| LocatedText {
        text,
        at: forward.at,
    };
    for protocol in protocols(forward) {
        match protocol {
            IpProtocol::Icmp | IpProtocol::Number(Protocol::ICMP | Protocol::ICMPV6) => {
                service.child_or_insert(&PROTOCOL_AND_PORTS, &["icmp".into()], forward.at);
            }
            IpProtocol::Number(Protocol::TCP | Protocol::UDP) => {
                let transport = service.child_or_insert(
                    &PROTOCOL_AND_PORTS,
                    &[word(protocol.to_string())],
                    forward.at,
                );
                for text in forward.value_texts(&PUBLIC_PORT) {
                    if let Ok(PortMatch::Range(ports)) = PortMatch::parse(text) {
                        let range = transport.child_or_insert(
                            &PORT_RANGE,
                            &[word(ports.first.to_string())],
                            forward.at,
                        );
                        let last = ports
                            .last
                            .max(range.get_if_valid(&END_PORT).unwrap_or_default());
                        range.remove_leaf_values(&END_PORT, |_| true);
                        range.add_value(&END_PORT, word(last.to_string()));
                    }
                }
            }
            IpProtocol::Number(Protocol(number)) => {
                service.child_or_insert(&IP_PROTOCOL, &[word(number.to_string())], forward.at);
            }
        }
    }
}
