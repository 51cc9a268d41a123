//! A network: an inner network-interface with its tenant, DHCP server, DNS forwarder and access to the Internet.

use std::net::Ipv4Addr;

use config::Entry;
use config::schema::Leaf;
use config::schema::delegation::{DELEGATED_SUBNET, SUBNET_ID};
use config::schema::dhcp::{ADDRESS_POOL, DOMAIN_NAME, END_ADDRESS};
use config::schema::host_service::{HOST_SERVICE_ENABLED, PER_ADDRESS_HOST_SERVICE};
use config::schema::interface::{
    ADDRESS, DNS_FORWARDER, INTERFACE_TENANT, LINUX_DEVICE_NAME, PER_NODE_IP_ADDRESS,
    PREFIX_LENGTH, ROUTER_ADVERTISEMENT, VLAN,
};
use config::schema::uplink::{IPV6_CLIENT, PREFIX_DELEGATION};
use ipnet::{IpNet, Ipv4Net};

use super::internet::{self, InternetPolicy};
use super::{host, port_forward};
use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::words;
use crate::references::Gone;
use crate::topology::{
    Interface, addresses_of, device_names, linux_name, parse_ipv4_with_length, subnets_of,
};
use crate::{Field, Kind, Object, Site};

pub(super) const DHCP_SERVER: &str = "dhcp-server";

pub(super) static KIND: Kind = Kind {
    name: "network",
    noun: "network",
    help: "A VLAN or port for hosts. A new one reaches no other network until a rule allows that.",
    key: NAME_FIELD,
    fields: &[
        Field::stored("VLAN", &VLAN)
            .listed()
            .help("1 to 4094, or empty for untagged frames."),
        Field::parsed("address", "Router address", parse_address)
            .required()
            .listed()
            .help("With the subnet's length, such as 192.0.2.1/24."),
        Field::typed("device", "Device", &LINUX_DEVICE_NAME)
            .only_when_new()
            .listed()
            .help("A device in use, or the Linux name of a further port.")
            .default(|site| device_names(site).into_iter().take(1).collect())
            .suggest(device_names)
            .with_listed_name(linux_name),
        Field::flag("dhcp", "DHCP server")
            .listed()
            .default(|_| words(["true"])),
        Field::flag("internet", "Internet access")
            .listed()
            .default(|site| vec![(!site.uplink_names().is_empty()).to_string()]),
        Field::flag("ipv6", "IPv6 from the provider's prefix")
            .rare()
            .default(|site| {
                vec![
                    site.networks()
                        .iter()
                        .any(|it| !it.entry.all(&DELEGATED_SUBNET).is_empty())
                        .to_string(),
                ]
            }),
        Field::parsed("dhcp-range", "DHCP ranges", parse_range)
            .list()
            .rare()
            .help("By default .100 to .249 of a /24."),
        Field::typed("domain", "Domain", &DOMAIN_NAME)
            .rare()
            .help("Makes the names of DHCP clients resolve."),
        Field::stored("DNS forwarder", &DNS_FORWARDER)
            .rare()
            .default(|site| vec![site.has_dns_forwarder().to_string()]),
        DESCRIPTION_FIELD,
    ],
    list,
    write,
    delete,
};

impl Site<'_> {
    pub(super) fn has_dns_forwarder(&self) -> bool {
        self.networks()
            .iter()
            .any(|it| it.entry.says(&DNS_FORWARDER, "true"))
    }
}

/// Given the subnet's own address, the router takes the first host address.
fn parse_address(text: &str) -> Result<String, String> {
    let address = parse_ipv4_with_length(text)?;
    let first = address
        .hosts()
        .next()
        .filter(|_| address.addr() == address.network());
    Ok(format!(
        "{}/{}",
        first.unwrap_or(address.addr()),
        address.prefix_len()
    ))
}

fn parse_range(text: &str) -> Result<String, String> {
    let ends = text.split_once('-').and_then(|(first, last)| {
        first
            .parse::<Ipv4Addr>()
            .ok()
            .zip(last.parse::<Ipv4Addr>().ok())
    });
    let ends = ends
        .filter(|(first, last)| first <= last)
        .map(|(first, last)| format!("{first}-{last}"));
    ends.ok_or_else(|| "type the first and the last address with a dash between them".to_owned())
}

/// The addresses .100 to .249 of a /24, or a like share of another subnet. They exclude the router's.
fn default_range(address: Ipv4Net) -> String {
    let (size, base) = (
        u64::from(address.hostmask().to_bits()) + 1,
        address.network().to_bits(),
    );
    let share = |it: u64| u32::try_from(it.min(size.saturating_sub(2))).unwrap_or_default();
    let (first, last, own) = (
        share((size * 100).div_ceil(256)),
        share(size * 249 / 256),
        address.addr().to_bits() - base,
    );
    let (first, last) = match own {
        _ if !(first..=last).contains(&own) => (first, last),
        _ if own > 1 => (1, own - 1),
        _ => (own + 1, last),
    };
    format!(
        "{}-{}",
        Ipv4Addr::from(base + first),
        Ipv4Addr::from(base + last)
    )
}

fn list(site: &Site<'_>) -> Vec<Object> {
    let policy = InternetPolicy::of(site);
    let read = |it: &Interface| {
        let server = it
            .ipv4()
            .map(|it| it.0.child(&PER_ADDRESS_HOST_SERVICE, &[DHCP_SERVER]))
            .filter(Entry::exists);
        let pools = server.iter().flat_map(|it| it.all(&ADDRESS_POOL));
        Object::read(&it.entry, KIND.fields)
            .with("address", it.ipv4().map(|it| it.1))
            .with("device", it.device.value(&LINUX_DEVICE_NAME))
            .with(
                "dhcp",
                [server
                    .as_ref()
                    .is_some_and(|it| it.says(&HOST_SERVICE_ENABLED, "true"))],
            )
            .with(
                "dhcp-range",
                pools.filter_map(|it| Some(format!("{}-{}", it.name(), it.value(&END_ADDRESS)?))),
            )
            .with(
                "domain",
                server.as_ref().and_then(|it| it.value(&DOMAIN_NAME)),
            )
            .with("internet", [policy.admits(&it.entry)])
            .with("ipv6", [!it.entry.all(&DELEGATED_SUBNET).is_empty()])
    };
    site.networks().iter().map(read).collect()
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let name = change.new.name.clone();
    if change.old.is_none() {
        for half in
            site.new_interface(&name, change.new.one("device").ok_or("Device is missing")?)?
        {
            site.set(&half, &INTERFACE_TENANT, [&name]);
        }
        site.add_tenant(&name)?;
    }
    let network = site.interface(&name)?;
    let address = change
        .new
        .one("address")
        .map(parse_ipv4_with_length)
        .transpose()?;
    network
        .written
        .iter()
        .for_each(|it| site.set_fields(it, KIND.fields, change));
    if let Some(address) = address {
        if change.differs("address") {
            set_address(site, &network, address, change)?;
        }
        if change.differs_in(&["address", "dhcp", "dhcp-range", "domain"]) {
            for half in &network.written {
                let entry = site
                    .reread(half)
                    .child(&ADDRESS, &[&address.addr().to_string()]);
                set_dhcp_server(
                    site,
                    &entry.child(&PER_ADDRESS_HOST_SERVICE, &[DHCP_SERVER]),
                    address,
                    &change.new,
                );
            }
        }
    }
    if change.differs("ipv6") {
        set_ipv6(site, &network, change.new.is("ipv6"))?;
    }
    if change.differs("internet") {
        internet::set_access(
            site,
            &site.reread(&network.entry),
            change.new.is("internet"),
        )?;
    }
    if change.differs("dns-forwarder") {
        site.set_dns_rule(&name, change.new.is("dns-forwarder"));
    }
    Ok(())
}

/// What `prefix` becomes when a network's address changes from `old` to `new`. A part of the subnet keeps its place in it;
/// `None` if that does not fit.
fn renumbered(prefix: Ipv4Net, old: Ipv4Net, new: Ipv4Net) -> Option<Ipv4Net> {
    match prefix {
        _ if prefix == old.trunc() => Some(new.trunc()),
        _ if prefix == old.addr().into() => Some(new.addr().into()),
        _ if !old.contains(&prefix) || new.contains(&prefix) => Some(prefix),
        _ => {
            let address = new.network() | (prefix.addr() & old.hostmask());
            let moved = Ipv4Net::new(address, prefix.prefix_len()).ok();
            moved.filter(|_| {
                prefix.addr() & old.hostmask() <= new.hostmask()
                    && prefix.prefix_len() >= new.prefix_len()
            })
        }
    }
}

/// Renumbers the network. The nodes' own addresses and the DHCP ranges keep their places in the subnet, if they fit.
fn set_address(
    site: &mut Site<'_>,
    network: &Interface,
    new: Ipv4Net,
    change: &mut Change,
) -> Result<(), String> {
    let key = new.addr().to_string();
    if let Some((entry, old)) = network.ipv4() {
        let moved = |text: &str| {
            let address = text.parse::<Ipv4Addr>().ok()?;
            renumbered(address.into(), old, new).map(|it| it.addr())
        };
        for address in network
            .halves
            .iter()
            .map(|it| it.child(&ADDRESS, &[entry.name()]))
            .filter(Entry::exists)
        {
            let address = site.rename(&address, &[&key]);
            if let Some(own) = address
                .value(&PER_NODE_IP_ADDRESS)
                .and_then(|it| moved(&it))
            {
                site.set(&address, &PER_NODE_IP_ADDRESS, [own]);
            }
        }
        if !change.differs("dhcp-range") {
            let ranges = change.new.fields.remove("dhcp-range").unwrap_or_default();
            let ranges = ranges.iter().filter_map(|it| it.split_once('-'));
            let ranges = ranges
                .filter_map(|(first, last)| Some(format!("{}-{}", moved(first)?, moved(last)?)));
            change.new = std::mem::take(&mut change.new).with("dhcp-range", ranges);
        }
        let is_reference =
            |it: &Leaf| ![PER_NODE_IP_ADDRESS.name, END_ADDRESS.name].contains(&it.name);
        site.rewrite_addresses(is_reference, |it| match it {
            IpNet::V4(it) => renumbered(it, old, new).map(IpNet::V4),
            IpNet::V6(_) => Some(it),
        })?;
        site.note(format!(
            "Rules, reservations and other settings with addresses of {} follow the network.",
            old.trunc()
        ));
    }
    for half in &network.written {
        site.set(
            &half.child(&ADDRESS, &[&key]),
            &PREFIX_LENGTH,
            [new.prefix_len()],
        );
    }
    Ok(())
}

fn set_dhcp_server(site: &mut Site<'_>, server: &Entry, address: Ipv4Net, network: &Object) {
    let pools = server.all(&ADDRESS_POOL);
    if !network.is("dhcp") {
        // A server with reservations or options keeps them.
        let is_plain = server.has_only(&["address-pool", "domain-name", "enabled"])
            && pools.iter().all(|it| it.has_only(&["end-address"]));
        return if is_plain {
            site.delete(server);
        } else {
            site.set(server, &HOST_SERVICE_ENABLED, ["false"]);
        };
    }
    let default = [default_range(address)];
    let ranges = Some(network.all("dhcp-range"))
        .filter(|it| !it.is_empty())
        .unwrap_or(&default);
    let ranges: Vec<_> = ranges.iter().filter_map(|it| it.split_once('-')).collect();
    // A pool whose start has changed keeps its options.
    let mut unused = pools
        .iter()
        .filter(|pool| ranges.iter().all(|it| it.0 != pool.name()));
    for &(first, last) in &ranges {
        let pool = server.child(&ADDRESS_POOL, &[first]);
        if !pool.exists()
            && let Some(former) = unused.next()
        {
            site.rename(former, &[first]);
        }
        site.set(&pool, &END_ADDRESS, [last]);
    }
    unused.for_each(|it| site.delete(it));
    site.set(server, &HOST_SERVICE_ENABLED, ["true"]);
    site.set(server, &DOMAIN_NAME, network.all("domain"));
}

/// Gives the network a free subnet of each uplink's delegated prefix, or takes them away.
fn set_ipv6(site: &mut Site<'_>, network: &Interface, is_wanted: bool) -> Result<(), String> {
    let interfaces = site.interfaces();
    let used: Vec<_> = interfaces
        .iter()
        .flat_map(|it| it.entry.all(&DELEGATED_SUBNET))
        .collect();
    let delegates = |it: &&Interface| {
        Some(it.entry.child(&IPV6_CLIENT, &[]))
            .is_some_and(|it| it.exists() && it.says(&PREFIX_DELEGATION, "true"))
    };
    let uplinks: Vec<_> = interfaces
        .iter()
        .filter(delegates)
        .filter(|_| is_wanted)
        .collect();
    if is_wanted && uplinks.is_empty() {
        return Err(
            "IPv6: no uplink requests a prefix; turn on IPv6 for an uplink first".to_owned(),
        );
    }
    for half in &network.written {
        half.all(&DELEGATED_SUBNET)
            .iter()
            .for_each(|it| site.delete(it));
        for uplink in &uplinks {
            let is_free = |id: &u16| {
                !used
                    .iter()
                    .any(|it| it.name() == uplink.name() && it.says(&SUBNET_ID, &id.to_string()))
            };
            site.set(
                &half.child(&DELEGATED_SUBNET, &[uplink.name()]),
                &SUBNET_ID,
                (0..=u16::MAX).find(is_free),
            );
        }
        if is_wanted || addresses_of(half).iter().all(|it| it.1.addr().is_ipv4()) {
            site.set(half, &ROUTER_ADVERTISEMENT, [is_wanted]);
        }
    }
    Ok(())
}

fn delete(site: &mut Site<'_>, object: &Object) -> Result<(), String> {
    let network = site.interface(&object.name)?;
    let leads_there = |it: &Object| {
        it.one("server")
            .and_then(|it| it.parse().ok())
            .is_some_and(|it| network.contains(it))
    };
    if let Some(forward) = port_forward::KIND.list(site).into_iter().find(leads_there) {
        return Err(format!(
            "port forward {} leads to this network: delete it first",
            forward.name
        ));
    }
    host::release_reservations(site, &network)?;
    site.delete_interface(&network);
    site.forget_interface(&network.entry)?;
    site.forget(Gone::Hosts(&subnets_of(&network.entry)))
}
