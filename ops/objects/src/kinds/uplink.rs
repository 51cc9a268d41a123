//! An uplink: a translating network-interface with its address and its routes to the Internet.

use std::net::IpAddr;

use config::Entry;
use config::schema::authority::SERVICE_ADDRESS;
use config::schema::interface::{
    ADDRESS, CUSTOM_VIRTUAL_MAC, DHCP_CLIENT, GATEWAY, LINUX_DEVICE_NAME, PREFIX_LENGTH,
    SOURCE_NAT, TRANSLATE_GLOBAL_IPV6, VLAN, VRRP,
};
use config::schema::routing::{ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE};
use config::schema::service_route::{
    GATEWAY_IP, NEXT_HOP, ROUTE_PRIORITY, SERVICE_NAME, SERVICE_ROUTE,
};
use config::schema::shaping::{DOWNLOAD_RATE, SHAPING, UPLOAD_RATE};
use config::schema::tunnel::{PUBLIC_ADDRESS, TUNNEL};
use config::schema::uplink::{
    IPV6_CLIENT, IPV6_CLIENT_ENABLED, PPPOE, PPPOE_PASSWORD, PPPOE_USER_NAME,
};
use ipnet::{IpNet, Ipv4Net};
use types::MacAddr;

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::topology::{ALL_IPV4, Interface, device_names, linux_name, parse_ipv4_with_length};
use crate::{Field, Kind, Object, Site};

/// The distance of the default route that a DHCP lease or a PPPoE session gives.
const LEASED_ROUTE_DISTANCE: u32 = 210;

pub(super) static KIND: Kind = Kind {
    name: "uplink",
    noun: "uplink",
    help: "A line to a provider, with source NAT. A further one is a backup. Port forwards and routes follow a new address.",
    key: NAME_FIELD,
    fields: &[
        Field::typed("device", "Device", &LINUX_DEVICE_NAME)
            .required()
            .only_when_new()
            .listed()
            .help("The Linux name of a further port, or a device in use.")
            .suggest(device_names)
            .with_listed_name(linux_name),
        Field::parsed("address", "Address", parse_address)
            .required()
            .listed()
            .help("dhcp, pppoe, or a fixed address such as 203.0.113.2/30.")
            .suggest(|_| crate::policy::words(["dhcp", "pppoe"])),
        Field::typed("gateway", "Gateway", &GATEWAY)
            .listed()
            .help("The provider's router, for a fixed address."),
        Field::typed("pppoe-user", "PPPoE user", &PPPOE_USER_NAME),
        Field::typed("pppoe-password", "PPPoE password", &PPPOE_PASSWORD),
        Field::flag("ipv6", "Request IPv6").listed(),
        Field::stored("VLAN", &VLAN).rare(),
        Field::typed("priority", "Priority", &ROUTE_PRIORITY)
            .rare()
            .listed()
            .help("The lowest is used, and equal ones share the load."),
        Field::typed("upload-rate", "Upload rate", &UPLOAD_RATE)
            .rare()
            .help("For shaping, such as 38mbit."),
        Field::typed("download-rate", "Download rate", &DOWNLOAD_RATE).rare(),
        DESCRIPTION_FIELD,
    ],
    list,
    write,
    delete,
};

fn parse_address(text: &str) -> Result<String, String> {
    match text.to_ascii_lowercase() {
        method if method == "dhcp" || method == "pppoe" => Ok(method),
        _ => parse_ipv4_with_length(text)
            .map(|it| it.to_string())
            .map_err(|why| format!("{why}, or dhcp or pppoe")),
    }
}

fn fixed_address(uplink: &Object) -> Option<Ipv4Net> {
    uplink.one("address")?.parse().ok()
}

/// The routes of the services for the IPv4 Internet.
fn ipv4_routes(site: &Site<'_>) -> Vec<Entry> {
    let mut services = site.internet_services();
    services.retain(|it| {
        it.values_with_secrets(&SERVICE_ADDRESS)
            .any(|it| it == ALL_IPV4)
    });
    site.internet_routes()
        .into_iter()
        .filter(|route| {
            services
                .iter()
                .any(|it| route.says(&SERVICE_NAME, it.name()))
        })
        .collect()
}

fn service_routes_of(site: &Site<'_>, uplink: &str) -> Vec<Entry> {
    let leaves_by = |route: &Entry| {
        route
            .all(&NEXT_HOP)
            .iter()
            .any(|it| it.keys().last().is_some_and(|it| it == uplink))
    };
    ipv4_routes(site).into_iter().filter(leaves_by).collect()
}

/// The static default route whose gateway is in the IPv4 subnet of `uplink`, or is that of its address.
fn static_route_of(site: &Site<'_>, uplink: &Interface) -> Option<Entry> {
    let (address, subnet) = uplink.ipv4()?;
    let is_own = |hop: String| {
        hop.parse()
            .is_ok_and(|it: std::net::Ipv4Addr| subnet.contains(&it))
            || address.says(&GATEWAY, &hop)
    };
    site.default_routes()
        .into_iter()
        .find(|it| it.value(&STATIC_NEXT_HOP).is_some_and(is_own))
}

fn list(site: &Site<'_>) -> Vec<Object> {
    let read = |it: &Interface| {
        let [pppoe, ipv6, shaping] =
            [&PPPOE, &IPV6_CLIENT, &SHAPING].map(|block| it.entry.child(block, &[]));
        let method = [
            ("pppoe", pppoe.exists()),
            ("dhcp", it.entry.says(&DHCP_CLIENT, "v4")),
        ]
        .into_iter()
        .find(|it| it.1);
        let route = static_route_of(site, it);
        let priority = service_routes_of(site, it.name())
            .first()
            .and_then(|it| it.value(&ROUTE_PRIORITY));
        Object::read(&it.entry, KIND.fields)
            .with(
                "device",
                [it.device.value(&LINUX_DEVICE_NAME).unwrap_or_default()],
            )
            .with(
                "address",
                method
                    .map(|it| it.0.to_owned())
                    .or_else(|| Some(it.ipv4()?.1.to_string())),
            )
            .with(
                "gateway",
                it.ipv4()
                    .and_then(|it| it.0.value(&GATEWAY))
                    .or_else(|| route.as_ref()?.value(&STATIC_NEXT_HOP)),
            )
            .with("pppoe-user", pppoe.value(&PPPOE_USER_NAME))
            .with("pppoe-password", pppoe.value(&PPPOE_PASSWORD))
            .with(
                "ipv6",
                [ipv6.exists() && ipv6.says(&IPV6_CLIENT_ENABLED, "true")],
            )
            .with(
                "priority",
                priority.or_else(|| route.as_ref()?.keys().last().cloned()),
            )
            .with("upload-rate", shaping.value(&UPLOAD_RATE))
            .with("download-rate", shaping.value(&DOWNLOAD_RATE))
    };
    site.interfaces()
        .iter()
        .filter(|it| it.is_uplink)
        .map(read)
        .collect()
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (name, new) = (change.new.name.as_str(), &change.new);
    if change.old.is_none() {
        add_interface(site, new)?;
    }
    let uplink = site.interface(name)?;
    let is_pppoe = new.one("address") == Some("pppoe");
    if is_pppoe && new.one("pppoe-user").is_none() {
        return Err("PPPoE user (pppoe-user) is missing".to_owned());
    }
    if fixed_address(new).is_some()
        && new.one("gateway").is_none()
        && change.differs_in(&["address", "gateway"])
    {
        return Err("Gateway (gateway) is missing".to_owned());
    }
    for half in &uplink.written {
        site.set_fields(half, KIND.fields, change);
        let [pppoe, ipv6, shaping] =
            [&PPPOE, &IPV6_CLIENT, &SHAPING].map(|block| half.child(block, &[]));
        site.set(
            half,
            &DHCP_CLIENT,
            (new.one("address") == Some("dhcp")).then_some("v4"),
        );
        if is_pppoe {
            site.set(&pppoe, &PPPOE_USER_NAME, new.all("pppoe-user"));
            site.set(&pppoe, &PPPOE_PASSWORD, new.all("pppoe-password"));
        } else {
            site.delete(&pppoe);
        }
        if change.differs("ipv6") {
            site.delete(&ipv6);
            new.is("ipv6").then(|| site.create(&ipv6));
        }
        site.set(&shaping, &UPLOAD_RATE, new.all("upload-rate"));
        site.set(&shaping, &DOWNLOAD_RATE, new.all("download-rate"));
    }
    if change.differs_in(&["address", "gateway"]) {
        set_address(site, &uplink, change)?;
    }
    set_routes(site, &uplink, change)
}

fn add_interface(site: &mut Site<'_>, new: &Object) -> Result<(), String> {
    let (others, device) = (site.uplink_names(), new.one("device").unwrap_or_default());
    let keeps_ipv6 = site
        .interfaces()
        .iter()
        .any(|it| it.entry.says(&TRANSLATE_GLOBAL_IPV6, "false"));
    // Another customer of the provider may have the same VRRP address, and VRRP has a second one for IPv6.
    let needs_mac = site.find_device(device).is_none()
        && (new.is("ipv6") || new.one("address") == Some("pppoe"));
    let mut mac: [u8; 6] = rand::random();
    mac[0] = 0x02;
    for half in site.new_interface(&new.name, device)? {
        site.set(&half, &SOURCE_NAT, ["true"]);
        site.set(&half, &TRANSLATE_GLOBAL_IPV6, [!keeps_ipv6]);
        let device = site.parent_of(&half);
        if needs_mac && device.child(&VRRP, &[]).exists() {
            site.set(&device, &CUSTOM_VIRTUAL_MAC, [MacAddr(mac)]);
        }
    }
    site.extend_uplink_lists(&new.name, &others);
    Ok(())
}

fn set_address(site: &mut Site<'_>, uplink: &Interface, change: &Change) -> Result<(), String> {
    let (old, new) = (uplink.ipv4(), fixed_address(&change.new));
    let key = new.map_or_default(|it| it.addr().to_string());
    for half in &uplink.halves {
        match (
            old.as_ref()
                .map(|it| half.child(&ADDRESS, &[it.0.name()]))
                .filter(Entry::exists),
            new,
        ) {
            (Some(entry), Some(_)) => drop(site.rename(&entry, &[&key])),
            (Some(entry), None) => site.delete(&entry),
            (None, _) => {}
        }
    }
    for (half, new) in uplink.written.iter().filter_map(|it| Some((it, new?))) {
        let entry = half.child(&ADDRESS, &[&key]);
        site.set(&entry, &PREFIX_LENGTH, [new.prefix_len()]);
        site.set(&entry, &GATEWAY, change.new.all("gateway"));
        // Source NAT uses the first address.
        if old.is_none() && !half.all(&ADDRESS).is_empty() {
            site.move_to_front(&entry);
        }
    }
    if let Some(((_, old), new)) = old.zip(new) {
        site.replace_address([old, new].map(|it| IpAddr::V4(it.addr()).into()), |_| true)?;
    }
    let gateway = |it: &Object| {
        it.one("gateway")?
            .parse::<IpAddr>()
            .ok()
            .map(IpNet::from)
            .filter(|_| new.is_some())
    };
    if let Some(gateways) = change
        .old
        .as_ref()
        .and_then(gateway)
        .zip(gateway(&change.new))
    {
        site.replace_address(gateways.into(), |it| {
            [GATEWAY_IP.name, STATIC_NEXT_HOP.name].contains(&it.name)
        })?;
    }
    let has_name = |it: &Entry| {
        it.value(&PUBLIC_ADDRESS)
            .is_some_and(|it| it.parse::<IpAddr>().is_err())
    };
    for tunnel in site.router().all(&TUNNEL) {
        if change.old.is_some()
            && change.differs("address")
            && super::tunnel::listener_of(&tunnel).is_some_and(|it| !has_name(&it))
            && !super::vpn_user::peers_of(&tunnel).is_empty()
        {
            site.note(format!(
                "The users of tunnel {} have the old address in their files, and must change the Endpoint there. A DNS name as the tunnel's public address avoids that.",
                tunnel.name()
            ));
        }
    }
    Ok(())
}

/// Routes the Internet through `uplink` as the site does for its others: by services, or else by default routes. `uplink`
/// is as it was before the change.
fn set_routes(site: &mut Site<'_>, uplink: &Interface, change: &Change) -> Result<(), String> {
    let (name, priority) = (uplink.name(), change.new.one("priority"));
    let mut routes = ipv4_routes(site);
    routes.retain(|it| !it.all(&NEXT_HOP).is_empty());
    let last = routes
        .iter()
        .filter_map(|it| it.value(&ROUTE_PRIORITY)?.parse::<u32>().ok())
        .max();
    if let Some(model) = routes.first().filter(|_| change.old.is_none()) {
        let route = site.router().child(&SERVICE_ROUTE, &[name]);
        if route.exists() {
            return Err(format!("Name {name:?}: a route has this name already"));
        }
        site.set(&route, &SERVICE_NAME, model.value(&SERVICE_NAME));
        site.set(&route, &ROUTE_PRIORITY, last.map(|it| it + 100));
        site.create(&route.child(&NEXT_HOP, &[site.parent_of(&uplink.device).name(), name]));
    }
    let own = service_routes_of(site, name);
    for route in own
        .iter()
        .filter(|_| priority.is_some() && change.differs("priority"))
    {
        site.set(route, &ROUTE_PRIORITY, priority);
    }
    let gateway = change
        .new
        .one("gateway")
        .filter(|_| fixed_address(&change.new).is_some());
    let known =
        static_route_of(site, &site.interface(name)?).or_else(|| static_route_of(site, uplink));
    match (known, gateway) {
        (Some(route), None) if fixed_address(&change.new).is_none() => site.delete(&route),
        (Some(route), Some(_)) if let Some(distance) = priority.filter(|_| own.is_empty()) => {
            site.rename(&route, &[ALL_IPV4, distance]);
        }
        (None, Some(gateway)) if own.is_empty() && change.differs_in(&["address", "gateway"]) => {
            let distance =
                priority.map_or_else(|| free_distance(site, change).to_string(), str::to_owned);
            let route = site
                .router()
                .child(&ROUTING, &["default-instance"])
                .child(&STATIC_ROUTE, &[ALL_IPV4, &distance]);
            if route.exists() {
                return Err(format!(
                    "Priority {distance:?}: another uplink has it, and this site routes by distance; choose another"
                ));
            }
            site.set(&route, &STATIC_NEXT_HOP, [gateway]);
        }
        (_, None) if own.is_empty() && priority.is_some() && change.differs("priority") => {
            return Err(format!(
                "Priority: this site routes by distance, and a leased address always has {LEASED_ROUTE_DISTANCE}"
            ));
        }
        _ => {}
    }
    Ok(())
}

/// The distance of a new default route: after all others for a new uplink, and otherwise the lowest free one.
fn free_distance(site: &Site<'_>, change: &Change) -> u32 {
    let routes = site
        .default_routes()
        .into_iter()
        .filter(|it| it.name() == ALL_IPV4);
    let mut used: Vec<u32> = routes
        .filter_map(|it| it.keys().last()?.parse().ok())
        .collect();
    used.extend(
        list(site)
            .iter()
            .any(|it| fixed_address(it).is_none())
            .then_some(LEASED_ROUTE_DISTANCE),
    );
    let first = used
        .iter()
        .max()
        .filter(|_| change.old.is_none())
        .map_or(1, |it| it + 1);
    (first..=u8::MAX.into())
        .find(|it| !used.contains(it))
        .unwrap_or(first)
}

fn delete(site: &mut Site<'_>, object: &Object) -> Result<(), String> {
    let uplink = site.interface(&object.name)?;
    let gateway = |it: &Entry| it.value(&STATIC_NEXT_HOP)?.parse().ok();
    for route in site
        .default_routes()
        .iter()
        .filter(|it| gateway(it).is_some_and(|ip| uplink.contains(ip)))
    {
        site.delete(route);
    }
    site.delete_interface(&uplink);
    site.forget_interface(&uplink.entry)
}
