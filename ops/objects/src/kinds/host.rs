//! A host: a `host` entry or a plain DHCP reservation, and the rules that block it.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use config::Entry;
use config::schema::DESCRIPTION;
use config::schema::dhcp::{
    ADDRESS_POOL, ASSIGNED_HOST_NAME, LINK_LAYER_ADDRESS, STATIC_ASSIGNMENT,
};
use config::schema::firewall::{ADDRESS_SET, DESTINATION, RULE_ACTION, SOURCE};
use config::schema::host::{HOST, HOST_MAC_ADDRESS, HOST_RESERVATION};
use config::schema::host_service::PER_ADDRESS_HOST_SERVICE;
use config::schema::interface::ADDRESS;

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::{NOT_THE_ROUTER, denies, has_only_conditions, is_enabled, words};
use crate::references::Gone;
use crate::site::names;
use crate::topology::Interface;
use crate::{Field, Kind, Object, Site};

pub(super) static KIND: Kind = Kind {
    name: "host",
    noun: "host",
    help: "A machine, known by its MAC address. Rules that name it follow it to every IPv4 and IPv6 address.",
    key: NAME_FIELD,
    fields: &[
        Field::parsed("mac-address", "MAC address", parse_mac)
            .list()
            .required()
            .listed(),
        Field::typed("address", "Reserved address", &HOST_RESERVATION)
            .listed()
            .help("The host gets it when it next asks for a lease."),
        Field::flag("blocked", "Blocked").listed().help(
            "It loses the Internet and other networks, and keeps DHCP, DNS and its own subnet.",
        ),
        DESCRIPTION_FIELD,
    ],
    list,
    write,
    delete,
};

fn parse_mac(text: &str) -> Result<String, String> {
    crate::field::parse_leaf(&HOST_MAC_ADDRESS, text).map(|it| it.to_ascii_lowercase())
}

/// The rules that refuse all that their sources send through the router.
fn blocking_rules(site: &Site<'_>) -> Vec<Entry> {
    let mut rules = site.rules();
    rules.retain(|it| {
        denies(it)
            && it.values_with_secrets(&DESTINATION).eq([NOT_THE_ROUTER])
            && is_enabled(it)
            && has_only_conditions(it, &["source", "destination"])
    });
    rules
}

/// The DHCP reservations that have nothing but a MAC address and a name, on both nodes, by that address.
fn plain_assignments(site: &Site<'_>) -> Vec<(String, Vec<Entry>)> {
    let (mut all, mut positions) = (Vec::<(_, Vec<Entry>)>::new(), HashMap::new());
    let halves = site.networks().into_iter().flat_map(|it| it.written);
    for server in halves.flat_map(|it| it.below(&[&ADDRESS, &PER_ADDRESS_HOST_SERVICE])) {
        for entry in [
            server.all(&STATIC_ASSIGNMENT),
            server.below(&[&ADDRESS_POOL, &STATIC_ASSIGNMENT]),
        ]
        .concat()
        {
            let is_plain = entry.has_only(&["description", "link-layer-address", "host-name"]);
            let Some(mac) = entry
                .value(&LINK_LAYER_ADDRESS)
                .filter(|_| is_plain)
                .map(|it| it.to_ascii_lowercase())
            else {
                continue;
            };
            let position = *positions.entry(mac.clone()).or_insert(all.len());
            match all.get_mut(position) {
                Some((_, known)) if known.iter().all(|it| it.name() == entry.name()) => {
                    known.push(entry);
                }
                Some(_) => {}
                None => all.push((mac, vec![entry])),
            }
        }
    }
    all
}

/// Each host, with its reservation in the DHCP servers.
fn hosts(site: &Site<'_>) -> Vec<(Object, Vec<Entry>)> {
    let (entries, assignments) = (site.authority().all(&HOST), plain_assignments(site));
    let mut taken: HashSet<_> = [
        names(&entries),
        names(&site.authority().all(&ADDRESS_SET)),
        words(["router"]),
    ]
    .into_iter()
    .flatten()
    .collect();
    let mut unclaimed: HashMap<_, _> = assignments
        .iter()
        .map(|(mac, it)| (mac.clone(), it))
        .collect();
    let mut all = Vec::new();
    for entry in &entries {
        let macs: Vec<_> = entry
            .values_with_secrets(&HOST_MAC_ADDRESS)
            .map(str::to_ascii_lowercase)
            .collect();
        let assigned = macs
            .iter()
            .find_map(|it| unclaimed.remove(it))
            .cloned()
            .unwrap_or_default();
        let address = entry
            .value(&HOST_RESERVATION)
            .or_else(|| Some(assigned.first()?.name().to_owned()));
        all.push((
            Object::read(entry, KIND.fields)
                .with("mac-address", macs)
                .with("address", address),
            assigned,
        ));
    }
    for (mac, assigned) in assignments
        .iter()
        .filter(|it| unclaimed.contains_key(&it.0))
    {
        let Some(entry) = assigned.first() else {
            continue;
        };
        let name = entry
            .value(&ASSIGNED_HOST_NAME)
            .filter(|it| it.starts_with(char::is_alphabetic) && taken.insert(it.clone()));
        let name = name.unwrap_or_else(|| format!("host-{}", mac.replace(':', "")));
        let object = Object {
            name,
            ..Object::read(entry, KIND.fields)
        };
        all.push((
            object
                .with("mac-address", [mac])
                .with("address", [entry.name()]),
            assigned.clone(),
        ));
    }
    all
}

fn list(site: &Site<'_>) -> Vec<Object> {
    let blocked: HashSet<_> = blocking_rules(site)
        .iter()
        .flat_map(|it| it.values(&SOURCE))
        .collect();
    let with_state = |(it, _): (Object, _)| {
        let is_blocked =
            blocked.contains(&it.name) || it.all("address").iter().any(|it| blocked.contains(it));
        it.with("blocked", [is_blocked])
    };
    hosts(site).into_iter().map(with_state).collect()
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (new, entry) = (
        &change.new,
        site.authority().child(&HOST, &[&change.new.name]),
    );
    let (own, others): (Vec<_>, Vec<_>) = hosts(site)
        .into_iter()
        .partition(|it| it.0.name == new.name);
    let macs = new.all("mac-address");
    if let Some((other, _)) = others
        .iter()
        .find(|it| it.0.all("mac-address").iter().any(|it| macs.contains(it)))
    {
        return Err(format!(
            "MAC address: host {} has it already; edit that host",
            other.name
        ));
    }
    let address = new
        .one("address")
        .and_then(|it| it.parse::<IpAddr>().ok())
        .filter(|_| change.differs("address"));
    if let Some((ip, mac)) = site
        .facts
        .hosts
        .iter()
        .find(|(ip, mac)| Some(*ip) == address && !macs.contains(&mac.to_string()))
    {
        return Err(format!(
            "Reserved address \"{ip}\": the host with the MAC address {mac} is using it; choose a free address"
        ));
    }
    site.set_fields(&entry, KIND.fields, change);
    if !entry.exists() || change.differs("mac-address") {
        site.set(&entry, &HOST_MAC_ADDRESS, macs);
    }
    if change.differs_in(&["address", "mac-address"]) {
        own.iter()
            .flat_map(|it| &it.1)
            .for_each(|it| site.delete(it));
        site.set(&entry, &HOST_RESERVATION, new.all("address"));
    }
    // A block by address would pass to the address's next holder, so the name replaces it.
    let mut sources = change
        .old
        .as_ref()
        .map_or_default(|it| it.all("address").to_vec());
    sources.extend((!new.is("blocked")).then(|| new.name.clone()));
    unblock(site, &sources);
    if new.is("blocked")
        && !blocking_rules(site)
            .iter()
            .any(|it| it.values(&SOURCE).contains(&new.name))
    {
        let rule = site.place_rule(0, None);
        site.set(&rule, &DESCRIPTION, [format!("Block {}", new.name)]);
        site.set(&rule, &SOURCE, [&new.name]);
        site.set(&rule, &DESTINATION, [NOT_THE_ROUTER]);
        site.set(&rule, &RULE_ACTION, ["reject"]);
    }
    block_incoming(site, &new.name, new.is("blocked"));
    Ok(())
}

/// Refuses the flows that others open to the host, as through a port forward, if it `is_blocked`.
fn block_incoming(site: &mut Site<'_>, name: &str, is_blocked: bool) {
    let settings = vec![
        (&DESTINATION, words([name])),
        (&RULE_ACTION, words(["reject"])),
    ];
    site.set_rule(
        &format!("Block to {name}"),
        is_blocked.then_some((0, settings)),
    );
}

fn unblock(site: &mut Site<'_>, sources: &[String]) {
    for rule in blocking_rules(site) {
        let (removed, kept): (Vec<_>, Vec<_>) = rule
            .values(&SOURCE)
            .into_iter()
            .partition(|it| sources.contains(it));
        match removed.as_slice() {
            [] => {}
            _ if kept.iter().all(|it| it.starts_with('!')) => site.delete(&rule),
            _ => site.set(&rule, &SOURCE, kept),
        }
    }
}

fn delete(site: &mut Site<'_>, host: &Object) -> Result<(), String> {
    hosts(site)
        .iter()
        .filter(|it| it.0.name == host.name)
        .flat_map(|it| &it.1)
        .for_each(|it| site.delete(it));
    unblock(
        site,
        &[host.all("address"), std::slice::from_ref(&host.name)].concat(),
    );
    block_incoming(site, &host.name, false);
    let entry = site.authority().child(&HOST, &[&host.name]);
    site.delete(&entry);
    if entry.exists() {
        site.forget(Gone::Set(&host.name))
    } else {
        Ok(())
    }
}

/// Deletes the hosts that have a reservation in `network`. A blocked one only loses that, because it may appear elsewhere.
pub(super) fn release_reservations(site: &mut Site<'_>, network: &Interface) -> Result<(), String> {
    for host in list(site) {
        let entry = site.authority().child(&HOST, &[&host.name]);
        if !entry
            .value(&HOST_RESERVATION)
            .and_then(|it| it.parse().ok())
            .is_some_and(|it| network.contains(it))
        {
            continue;
        }
        if host.is("blocked") {
            site.unset(&entry, &HOST_RESERVATION);
            site.note(format!(
                "Host {} stays blocked in all other networks.",
                host.name
            ));
        } else {
            site.delete(&entry);
            site.forget(Gone::Set(&host.name))?;
            site.note(format!("This also deletes host {}.", host.name));
        }
    }
    Ok(())
}
