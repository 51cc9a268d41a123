//! A port forward: a `port-forward` entry, or a service with one translating route. A firewall rule belongs to it where the
//! site's rules would refuse its traffic, or its sources include a set.

use std::collections::{BTreeSet, HashMap};

use config::Entry;
use config::schema::DESCRIPTION;
use config::schema::authority::{
    ACCESS_POLICY, ALLOW_OR_DENY, END_PORT, IP_PROTOCOL, PORT_FORWARD_INTERFACE, PORT_RANGE,
    PROTOCOL_AND_PORTS, SERVICE, SERVICE_ADDRESS, SERVICE_DEFAULT_ACCESS, SERVICE_ENABLED,
};
use config::schema::firewall::{
    ADDRESS_SET, DESTINATION, DESTINATION_PORT, PROTOCOL, RULE_ENABLED, RULE_SERVICE, SOURCE,
};
use config::schema::host::HOST;
use config::schema::port_forward::{
    ALLOWED_SOURCE, FORWARD_ENABLED, FORWARD_PROTOCOL, FORWARD_SCOPE, PORT_FORWARD, PUBLIC_ADDRESS,
    PUBLIC_INTERFACE, PUBLIC_PORT, SERVER, SERVER_PORT,
};
use config::schema::router::ROUTER;
use config::schema::service_route::{DNAT_ADDRESS, DNAT_PORT, SERVICE_NAME, SERVICE_ROUTE};

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD, parse_leaf};
use crate::policy::{Exit, denies, is_enabled, words};
use crate::site::names;
use crate::topology::{ALL_IPV4, parse_prefix};
use crate::{Field, Kind, Object, Site};

const SOURCES: &str = "allowed-sources";
/// The items of a service and of a service-route for which a `port-forward` has an equivalent.
const SERVICE_SETTINGS: [&str; 8] = [
    "description",
    "enabled",
    "scope",
    "address",
    "interface-address",
    "transport",
    "ip-protocol",
    "access-policy",
];
const ROUTE_SETTINGS: [&str; 5] = [
    "description",
    "service-name",
    "nat-target",
    "port-target",
    "tenant",
];

pub(super) static KIND: Kind = Kind {
    name: "port-forward",
    noun: "port forward",
    help: "Leads a public port to a server.",
    key: NAME_FIELD,
    fields: &[
        Field::stored("Protocol", &FORWARD_PROTOCOL)
            .required()
            .listed()
            .default(|_| words(["tcp"]))
            .suggest(|_| words(["tcp", "udp", "tcp, udp"])),
        Field::stored("Public port", &PUBLIC_PORT)
            .listed()
            .help("Such as 443, or 5000-5010."),
        Field::stored("Server address", &SERVER).required().listed(),
        Field::stored("Server port", &SERVER_PORT)
            .listed()
            .help("By default the public port."),
        Field::parsed(SOURCES, "Allowed sources", parse_source)
            .list()
            .listed()
            .help("Addresses, prefixes or address sets. Without any, anyone may connect.")
            .suggest(|site| names(&site.authority().all(&ADDRESS_SET))),
        Field::shown("access", "Open to"),
        Field::stored("Public interface", &PUBLIC_INTERFACE)
            .rare()
            .listed()
            .help("Uses its current addresses.")
            .default(uplinks)
            .suggest(uplinks),
        Field::stored("Public address", &PUBLIC_ADDRESS)
            .rare()
            .help("A fixed address, in place of an interface."),
        Field::stored("Enabled", &FORWARD_ENABLED).rare(),
        DESCRIPTION_FIELD,
    ],
    list: |site| forwards(site).into_iter().map(|it| it.object).collect(),
    write,
    delete,
};

fn uplinks(site: &Site<'_>) -> Vec<String> {
    site.uplink_names()
}

fn parse_source(text: &str) -> Result<String, String> {
    let as_condition = || {
        parse_leaf(&SOURCE, text)
            .ok()
            .filter(|it| !it.starts_with('!'))
    };
    parse_leaf(&ALLOWED_SOURCE, text).or_else(|why| as_condition().ok_or(why))
}

struct Forward {
    object: Object,
    /// The `port-forward`, or else the service.
    entry: Entry,
    /// The route of a service.
    route: Option<Entry>,
    scope: String,
    rule: Option<Entry>,
}

fn rule_description(forward: &str) -> String {
    format!("Port forward {forward}")
}

/// The ports that rules see.
fn server_ports(forward: &Object) -> &[String] {
    forward.all(if forward.one("server-port").is_some() {
        "server-port"
    } else {
        "public-port"
    })
}

fn forwards(site: &Site<'_>) -> Vec<Forward> {
    let read = |entry: Entry| Forward {
        object: Object::read(&entry, KIND.fields).with(SOURCES, entry.values(&ALLOWED_SOURCE)),
        scope: entry.value(&FORWARD_SCOPE).unwrap_or_default(),
        entry,
        route: None,
        rule: None,
    };
    let mut all: Vec<_> = site
        .router()
        .all(&PORT_FORWARD)
        .into_iter()
        .map(read)
        .collect();
    let mut route_counts = HashMap::<_, usize>::new();
    for route in site.authority().below(&[&ROUTER, &SERVICE_ROUTE]) {
        *route_counts.entry(route.value(&SERVICE_NAME)).or_default() += 1;
    }
    let routes = site.router().all(&SERVICE_ROUTE).into_iter();
    let routes = routes.filter(|it| {
        it.has(&DNAT_ADDRESS) && route_counts.get(&it.value(&SERVICE_NAME)) == Some(&1)
    });
    all.extend(routes.filter_map(|it| read_service(site, it)));
    with_rules(site, all)
}

/// Adds to each forward its rule, and the sources that the rule allows.
fn with_rules(site: &Site<'_>, mut all: Vec<Forward>) -> Vec<Forward> {
    let mut rules = HashMap::<_, Vec<_>>::new();
    for rule in site.rules().into_iter().filter(|it| !denies(it)) {
        if let [server] = rule.values(&DESTINATION).as_slice() {
            let ports = BTreeSet::from_iter(rule.values(&DESTINATION_PORT));
            rules
                .entry((server.trim_end_matches("/32").to_owned(), ports))
                .or_default()
                .push(rule);
        }
    }
    let target = |it: &Object| {
        (
            it.one("server").unwrap_or_default().to_owned(),
            server_ports(it).iter().cloned().collect::<BTreeSet<_>>(),
        )
    };
    let mut target_counts = HashMap::<_, usize>::new();
    for it in &all {
        *target_counts.entry(target(&it.object)).or_default() += 1;
    }
    for it in &mut all {
        let (key, description) = (target(&it.object), rule_description(&it.object.name));
        let matching = rules.get(&key).map_or_default(Vec::as_slice);
        // An import leaves it to a rule of the former firewall to admit the traffic.
        let is_imported =
            it.scope == "rules" && matching.len() == 1 && target_counts.get(&key) == Some(&1);
        it.rule = matching
            .iter()
            .find(|rule| is_imported || rule.says(&DESCRIPTION, &description))
            .cloned();
        let mut sources = it.object.all(SOURCES).to_vec();
        let of_rule = it
            .rule
            .iter()
            .flat_map(|it| it.values(&SOURCE))
            .filter(|it| !sources.contains(it) && it != ALL_IPV4);
        sources.extend(of_rule.collect::<Vec<_>>());
        let access = match it.scope.as_str() {
            _ if !sources.is_empty() => "the allowed sources",
            "public" => "anyone",
            _ => "what firewall rules allow",
        };
        // A rule that names no service opens each forward to its destination and port.
        let others = matching.iter().filter(|rule| {
            !sources.is_empty()
                && it.rule.as_ref().map(Entry::name) != Some(rule.name())
                && is_enabled(rule)
                && rule
                    .value(&RULE_SERVICE)
                    .is_none_or(|name| name == it.object.name)
                && rule.values(&SOURCE).iter().any(|it| !sources.contains(it))
        });
        let mut access = words([access]);
        access.extend(others.map(|rule| format!("those of rule {}", rule.name())));
        it.object = std::mem::take(&mut it.object)
            .with(SOURCES, sources)
            .with("access", access);
    }
    all
}

/// The forward that `route` and its service make, if they have nothing that a `port-forward` lacks.
fn read_service(site: &Site<'_>, route: Entry) -> Option<Forward> {
    let service = site
        .authority()
        .child(&SERVICE, &[&route.value(&SERVICE_NAME)?]);
    let (transports, mut sources) = (
        service.all(&PROTOCOL_AND_PORTS),
        service.all(&ACCESS_POLICY),
    );
    // This denial is how the last release's import stated `scope rules`.
    let is_imported = sources
        .pop_if(|it| it.says(&DESCRIPTION, "only firewall rules allow this service"))
        .is_some();
    let range = |it: &Entry| {
        it.value(&END_PORT)
            .filter(|end| end != it.name())
            .map_or(it.name().to_owned(), |end| format!("{}-{end}", it.name()))
    };
    let with_ports = transports.iter().filter(|it| it.name() != "icmp");
    let ports: BTreeSet<Vec<_>> = with_ports
        .map(|it| it.all(&PORT_RANGE).iter().map(range).collect())
        .collect();
    let fits = service.exists()
        && service.has_only(&SERVICE_SETTINGS)
        && route.has_only(&ROUTE_SETTINGS)
        && sources.iter().all(|it| it.says(&ALLOW_OR_DENY, "allow"))
        && ports.len() <= 1;
    let object = Object::read(&service, &[DESCRIPTION_FIELD])
        .with(
            "protocol",
            [names(&transports), names(&service.all(&IP_PROTOCOL))].concat(),
        )
        .with("public-port", ports.into_iter().flatten())
        .with("server", route.value(&DNAT_ADDRESS))
        .with("server-port", route.value(&DNAT_PORT))
        .with(SOURCES, names(&sources))
        .with("public-interface", service.values(&PORT_FORWARD_INTERFACE))
        .with("public-address", service.values(&SERVICE_ADDRESS))
        .with("enabled", service.value(&SERVICE_ENABLED));
    let scope = if is_imported {
        "rules".to_owned()
    } else {
        service.value(&SERVICE_DEFAULT_ACCESS)?
    };
    fits.then_some(Forward {
        object,
        entry: service,
        route: Some(route),
        scope,
        rule: None,
    })
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let known = forwards(site)
        .into_iter()
        .find(|it| it.object.name == change.new.name);
    if known.is_none()
        && change.new.one("public-address").is_some()
        && !change.given.contains("public-interface")
    {
        change.new.fields.remove("public-interface");
    }
    let new = &change.new;
    let has_ports = new
        .all("protocol")
        .iter()
        .any(|it| it == "tcp" || it == "udp");
    if has_ports && new.one("public-port").is_none() && change.differs("public-port") {
        return Err("Public port (public-port) is missing; 1-65535 is all of them".to_owned());
    }
    if let Some(server) = new.one("server").and_then(|it| it.parse().ok())
        && change.differs("server")
        && !site.networks().iter().any(|it| it.contains(server))
    {
        site.note(format!("Server {server} is in none of this router's networks. Connections follow the route to it, which may lead to the Internet."));
    }
    let forward = known.unwrap_or_else(|| Forward {
        object: Object::default(),
        entry: site.router().child(&PORT_FORWARD, &[&new.name]),
        route: None,
        scope: String::new(),
        rule: None,
    });
    match &forward.route {
        Some(route) => write_service(site, (&forward.entry, route), change),
        None => site.set_fields(&forward.entry, KIND.fields, change),
    }
    if change.differs_in(&[
        "protocol",
        "public-port",
        "server",
        "server-port",
        SOURCES,
        "public-interface",
        "enabled",
    ]) {
        write_access(site, &forward, change);
    }
    Ok(())
}

fn write_service(site: &mut Site<'_>, (service, route): (&Entry, &Entry), change: &Change) {
    let new = &change.new;
    for (field, entry, leaf) in [
        ("description", service, &DESCRIPTION),
        ("enabled", service, &SERVICE_ENABLED),
        ("public-interface", service, &PORT_FORWARD_INTERFACE),
        ("public-address", service, &SERVICE_ADDRESS),
        ("server", route, &DNAT_ADDRESS),
        ("server-port", route, &DNAT_PORT),
    ] {
        site.set(entry, leaf, new.all(field));
    }
    if !change.differs_in(&["protocol", "public-port"]) {
        return;
    }
    [service.all(&PROTOCOL_AND_PORTS), service.all(&IP_PROTOCOL)]
        .iter()
        .flatten()
        .for_each(|it| site.delete(it));
    for protocol in new.all("protocol") {
        let has_ports = protocol == "tcp" || protocol == "udp";
        let branch = if has_ports || protocol == "icmp" {
            &PROTOCOL_AND_PORTS
        } else {
            &IP_PROTOCOL
        };
        let transport = service.child(branch, &[protocol]);
        site.create(&transport);
        for ports in new.all("public-port").iter().filter(|_| has_ports) {
            let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
            site.set(&transport.child(&PORT_RANGE, &[first]), &END_PORT, [last]);
        }
    }
}

/// Writes who may connect. A service takes only prefixes and tenants, so sets and ranges need the rule.
fn write_access(site: &mut Site<'_>, forward: &Forward, change: &Change) {
    let (new, authority) = (&change.new, site.authority());
    let needs_rule = |it: &String| {
        ALLOWED_SOURCE.check(it).is_err()
            || [&ADDRESS_SET, &HOST]
                .iter()
                .any(|list| authority.child(list, &[it]).exists())
    };
    let (sets, plain): (Vec<_>, Vec<_>) = new.all(SOURCES).iter().cloned().partition(needs_rule);
    let addresses = plain
        .iter()
        .filter(|it| parse_prefix(it).is_some())
        .chain(&sets)
        .cloned();
    let mut conditions = vec![
        (&DESTINATION, new.all("server").to_vec()),
        (&DESTINATION_PORT, server_ports(new).to_vec()),
        (&PROTOCOL, new.all("protocol").to_vec()),
        (&RULE_ENABLED, new.all("enabled").to_vec()),
        (&SOURCE, addresses.collect()),
    ];
    if forward.scope == "rules" {
        if let Some(rule) = &forward.rule {
            conditions.retain(|it| it.0.name != SOURCE.name || change.differs(SOURCES));
            return conditions
                .into_iter()
                .for_each(|(leaf, values)| site.set(rule, leaf, values));
        }
        if !change.differs(SOURCES) {
            return site.note("Firewall rules decide who may use this forward. They name the server's address and port.".to_owned());
        }
    }
    if change.differs(SOURCES) {
        write_sources(site, forward, new, &plain);
    }
    // Without this, the rule would also open the server's own address, and other forwards to it.
    conditions.push((&RULE_SERVICE, words([&new.name])));
    let ingress = Some(new.all("public-interface").to_vec())
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| site.uplink_names());
    let wanted = site.allowance(
        (&ingress, Exit::Via(&site.interface_names())),
        !sets.is_empty(),
        conditions,
    );
    site.set_rule(&rule_description(&new.name), wanted);
}

/// Writes the `plain` sources, which need no rule, and the scope that goes with them.
fn write_sources(site: &mut Site<'_>, forward: &Forward, new: &Object, plain: &[String]) {
    let scope = if new.all(SOURCES).is_empty() {
        Some("public")
    } else {
        plain.is_empty().then_some("private")
    };
    if forward.route.is_some() {
        let listed = forward.entry.all(&ACCESS_POLICY);
        listed
            .iter()
            .filter(|entry| plain.iter().all(|it| it != entry.name()))
            .for_each(|it| site.delete(it));
        for it in plain {
            site.create(&forward.entry.child(&ACCESS_POLICY, &[it]));
        }
        site.set(&forward.entry, &SERVICE_DEFAULT_ACCESS, scope);
    } else {
        site.set(&forward.entry, &ALLOWED_SOURCE, plain);
        site.set(&forward.entry, &FORWARD_SCOPE, scope);
    }
}

fn delete(site: &mut Site<'_>, object: &Object) -> Result<(), String> {
    let forward = forwards(site)
        .into_iter()
        .find(|it| it.object.name == object.name);
    let forward = forward.ok_or("there is no such port forward")?;
    forward
        .rule
        .iter()
        .chain(&forward.route)
        .chain([&forward.entry])
        .for_each(|it| site.delete(it));
    site.set_rule(&rule_description(&object.name), None);
    Ok(())
}
