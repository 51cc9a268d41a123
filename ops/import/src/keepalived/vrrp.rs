//! Converts VRRP instances to one redundancy-group, with the priority and timers of the first instance.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::links::{Link, Links};
use crate::report::{ImportNotes, NoteKind};
use crate::site::parse_prefix;
use crate::statement::{Statement, placeholder};

const UTILITY_IP_PATH: &str = "node device-interface network-interface address utility-ip-address";

pub(super) fn convert_instances(
    source: &mut Statement,
    links: &Links,
    router: &mut Statement,
    report: &mut ImportNotes,
) {
    merge_sync_groups(source, report);
    write_shared_settings(source, links, router, report);
    let is_strict = !source.find_all("global_defs vrrp_strict").is_empty();
    let mut advertising = BTreeMap::new();
    for (position, instance) in source.find_all_mut("vrrp_instance").into_iter().enumerate() {
        let interface = instance.child_value("interface");
        let own = interface.and_then(|it| links.get(it));
        let vrid = instance.take_value("virtual_router_id");
        let vrid = vrid.unwrap_or_else(|| placeholder("the virtual_router_id"));
        let [accepts, refuses, has_vmac] =
            ["accept", "no_accept", "use_vmac"].map(|it| !instance.take(it).is_empty());
        let addressed = links
            .values()
            .filter(|it| it.first_vrrp_instance_index == position);
        for link in addressed.chain(own) {
            let vrrp = vrrp_block(router, "a", link);
            vrrp.set_default("vrid", &vrid);
            if !has_vmac {
                vrrp.set("use-physical-address", "true");
            }
            if refuses || (is_strict && !accepts) {
                vrrp.set("accept-mode", "false");
            }
        }
        match own {
            Some(link) if !advertising.contains_key(&link.device_interface) => {
                advertising.insert(&link.device_interface, link.vlan);
                vrrp_block(router, "a", link).set("vrid", &vrid);
                set_advertisement_addresses(instance, link, router);
            }
            Some(link) => {
                if advertising.get(&link.device_interface) == Some(&link.vlan) {
                    set_advertisement_addresses(instance, link, router);
                }
                let message = format!(
                    "{} has one virtual router, so these addresses use the virtual_router_id of an earlier instance",
                    link.device_interface
                );
                report.add_note(NoteKind::Changed, instance, &message);
            }
            None => {
                let message = "its interface has no virtual address and is left out; use that link for 'tandem cluster init --ha-link'";
                report.add_note(NoteKind::Changed, instance, message);
            }
        }
        instance.take_value("interface");
        for tracked in instance.find_all_mut("track_interface") {
            let is_shared = |it: &Statement| it.args.is_empty() && links.contains_key(&it.name);
            tracked.body.retain(|it| !is_shared(it));
        }
    }
    ensure_one_link_sends_adverts(links, router);
    take_static_addresses(source, router);
}

/// Makes sure that one link sends VRRP advertisements. If keepalived used only a dedicated link, the one with the
/// largest subnet is chosen.
fn ensure_one_link_sends_adverts(links: &Links, router: &mut Statement) {
    let shortest_prefix = |link: &Link| {
        let addresses = link.addresses.iter();
        addresses.filter_map(|it| link.prefix_length(*it)).min()
    };
    if router.find_all(UTILITY_IP_PATH).is_empty()
        && !links.values().any(Link::advertises_only_ipv6)
        && let Some(largest) = links.values().min_by_key(|it| shortest_prefix(it))
    {
        set_advertisement_addresses(&mut Statement::default(), largest, router);
    }
}

/// Removes the static addresses that became a node's own, non-virtual address (`utility-ip-address`).
fn take_static_addresses(source: &mut Statement, router: &Statement) {
    let used = router.find_all(UTILITY_IP_PATH);
    let is_used = |ip: IpAddr| used.iter().any(|it| it.first_arg().parse() == Ok(ip));
    for list in source.find_all_mut("static_ipaddress") {
        list.body
            .retain(|entry| parse_prefix(&entry.name).is_none_or(|own| !is_used(own.addr())));
    }
}

fn vrrp_block<'a>(router: &'a mut Statement, node: &str, link: &Link) -> &'a mut Statement {
    link.device_block(router.get_or_add_block("node", &[node]))
        .get_or_add_block("vrrp", &[])
}

/// Removes the sync groups, and reports the VRRP instances that did not fail over together with the first but now do.
fn merge_sync_groups(source: &mut Statement, report: &mut ImportNotes) {
    let first = source.child_value("vrrp_instance");
    let first = first.unwrap_or_default().to_owned();
    let mut together = BTreeSet::new();
    let groups = source.find_all_mut("vrrp_sync_group");
    for list in groups.into_iter().flat_map(|it| it.take("group")) {
        let members = || list.body.iter().flat_map(Statement::words);
        if members().any(|it| it == first) {
            together.extend(members().map(str::to_owned));
        }
    }
    let others = source.find_all("vrrp_instance").into_iter().skip(1);
    for instance in others.filter(|it| !together.contains(it.first_arg())) {
        let message = format!("it now fails over together with {first}");
        report.add_note(NoteKind::Changed, instance, &message);
    }
}

/// Removes a setting from the first instance, and from each other instance that has the same value.
fn take_common_setting(source: &mut Statement, name: &str) -> Option<Statement> {
    let first = source.child("vrrp_instance")?.child(name)?.clone();
    for instance in source.find_all_mut("vrrp_instance") {
        instance.take_if(name, |it| it.args == first.args);
    }
    Some(first)
}

/// Writes the `vrrp` settings that all devices share, from the first instance. Preemption becomes the redundancy
/// group's `revert`.
fn write_shared_settings(
    source: &mut Statement,
    links: &Links,
    router: &mut Statement,
    report: &mut ImportNotes,
) {
    let state = source
        .child("vrrp_instance")
        .and_then(|it| it.child_value("state"));
    let is_master = state == Some("MASTER");
    let mut vrrp = Statement::default();
    vrrp.set("enabled", "true");
    if let Some(priority) = take_common_setting(source, "priority") {
        // A node of a pair cannot be the address owner.
        let given = priority.first_arg();
        let value = if given == "255" { "254" } else { given };
        vrrp.set("priority", value);
        let other = match value.parse::<u8>() {
            Ok(own @ ..=100) if is_master => own.saturating_sub(10).max(1),
            _ => 100,
        };
        for link in links.values().filter(|_| other != 100) {
            vrrp_block(router, "b", link).set("priority", &other.to_string());
        }
        let message = format!(
            "node a has priority {value} and node b {other}; compare with the other machine's file"
        );
        report.add_note(NoteKind::Changed, &priority, &message);
    }
    if let Some(interval) = take_common_setting(source, "advert_int") {
        let ms = interval.first_arg().parse::<f64>().map_or_else(
            |_| interval.first_arg().to_owned(),
            |seconds| format!("{:.0}", seconds * 1e3),
        );
        vrrp.set("advertisement-interval", &ms);
    }
    let nopreempt = take_common_setting(source, "nopreempt");
    if let Some(ignored) = nopreempt.as_ref().filter(|_| is_master) {
        report.add_note(
            NoteKind::Dropped,
            ignored,
            "keepalived ignores it with 'state MASTER', so the pair fails back",
        );
    }
    if nopreempt.is_none() || is_master {
        take_common_setting(source, "preempt");
        let group = router.get_or_add_block("redundancy-group", &["pair"]);
        let revert = group.get_or_add_block("revert", &[]);
        revert.set("policy", "when-ready");
        let delay = take_common_setting(source, "preempt_delay");
        let delay = delay.as_ref().map_or("0", Statement::first_arg);
        revert.set("hold-time", delay);
    }
    for link in links.values() {
        vrrp_block(router, "a", link).body.clone_from(&vrrp.body);
    }
}

/// The virtual address of `link` in whose subnet the nodes get their own addresses. `known` is the own address of
/// either node. `None` if no subnet has room, or an earlier instance has the same IP version.
fn advertising_address(
    link: &Link,
    known: Option<IpAddr>,
    router: &mut Statement,
) -> Option<IpNet> {
    let is_v4 = known.is_none_or(|it| it.is_ipv4());
    let written = link
        .interface_block(router.get_or_add_block("node", &["a"]))
        .find_all("address");
    let is_taken = written.iter().any(|it| {
        it.child("utility-ip-address").is_some() && it.first_arg().contains(':') != is_v4
    });
    if is_taken || is_v4 && link.advertises_only_ipv6() {
        return None;
    }
    let has_room = |it: &IpNet| !is_v4 || link.prefix_length(*it).is_none_or(|length| length < 30);
    let is_in_other_subnet = |it: &IpNet| {
        let subnet = link
            .prefix_length(*it)
            .and_then(|length| IpNet::new(it.addr(), length).ok());
        subnet
            .zip(known)
            .is_none_or(|(subnet, ip)| !subnet.contains(&ip))
    };
    let addresses = link.addresses.iter().copied();
    addresses
        .filter(|it| it.addr().is_ipv4() == is_v4 && has_room(it))
        .min_by_key(is_in_other_subnet)
}

/// Configures both nodes' source addresses and unicast peers for VRRP advertisements on `link`.
fn set_advertisement_addresses(instance: &mut Statement, link: &Link, router: &mut Statement) {
    let source = instance
        .child_value("unicast_src_ip")
        .or(instance.child_value("mcast_src_ip"));
    let mut peers = instance
        .find_all("unicast_peer")
        .into_iter()
        .flat_map(|it| &it.body);
    let peer = peers.find_map(|it| it.name.parse::<IpAddr>().ok());
    let configured = link.static_address.map(|it| it.addr());
    let configured = configured.filter(|own| peer.is_none_or(|it| it.is_ipv4() == own.is_ipv4()));
    let own = source.and_then(|it| it.parse().ok()).or(configured);
    let Some(address) = advertising_address(link, own.or(peer), router) else {
        return;
    };
    for name in ["unicast_src_ip", "mcast_src_ip"] {
        instance.take_if(name, |it| {
            own.is_some() && it.first_arg().parse().ok() == own
        });
    }
    // Further peers, and a peer with options, stay in the source and are reported.
    let is_unicast = instance.child("unicast_peer").is_some();
    let is_peer = |it: &mut Statement| {
        it.args.is_empty() && it.name.parse::<IpAddr>().is_ok_and(|ip| Some(ip) != own)
    };
    let mut lists = instance.find_all_mut("unicast_peer").into_iter();
    let peer = lists.find_map(|list| list.body.extract_if(.., is_peer).next());
    let unknown =
        |node: &str| placeholder(&format!("the own address of node {node} on {}", link.name));
    let a = own.map_or_else(|| unknown("a"), |it| it.to_string());
    let b = peer.map_or_else(|| unknown("b"), |it| it.name);
    for (node, own, other) in [("a", &a, &b), ("b", &b, &a)] {
        link.interface_block(router.get_or_add_block("node", &[node]))
            .get_or_add_block("address", &[&address.addr().to_string()])
            .set("utility-ip-address", own);
        if is_unicast {
            vrrp_block(router, node, link).add_block("unicast-peer", &[other]);
        }
    }
}
