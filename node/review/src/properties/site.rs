//! The model of a site, and its configuration text.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::IpAddr;

use ipnet::IpNet;

pub(super) const TUNNEL_NETWORKS: [&str; 2] = ["198.19.8.0/24", "2001:db8:8::/64"];
/// The far end of the tunnel announces this network.
pub(super) const LEARNED_NETWORK: &str = "198.19.9.0/24";
pub(super) const PEER_NETWORK: &str = "198.19.0.0/24";
pub(super) const ROUTER_ADDRESS: &str = "192.0.2.1";
pub(super) const PUBLIC_ADDRESS: &str = "203.0.113.1";
pub(super) const SSH_PORT: u16 = 22;

pub(super) fn net(text: &str) -> IpNet {
    text.parse().unwrap()
}

pub(super) fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// An interface. Each but the uplinks has a tenant of the same name.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Link {
    Lan,
    Servers,
    Guest,
    Cloud,
    Wan,
    Wan2,
}

impl Link {
    pub(super) const INNER: [Self; 3] = [Self::Lan, Self::Servers, Self::Guest];
    pub(super) const ALL: [Self; 6] = [
        Self::Lan,
        Self::Servers,
        Self::Guest,
        Self::Cloud,
        Self::Wan,
        Self::Wan2,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Servers => "servers",
            Self::Guest => "guest",
            Self::Cloud => "cloud",
            Self::Wan => "wan",
            Self::Wan2 => "wan2",
        }
    }

    /// A tunnel also takes the next ID.
    pub(super) const fn global_id(self) -> u16 {
        2 * self as u16 + 1
    }

    pub(super) const fn is_uplink(self) -> bool {
        matches!(self, Self::Wan | Self::Wan2)
    }

    /// The networks behind the link.
    pub(super) fn networks(self) -> Vec<IpNet> {
        let texts: &[&str] = match self {
            Self::Lan => &["192.0.2.0/24", "2001:db8:1::/64"],
            Self::Servers => &["198.19.20.0/24", "2001:db8:20::/64"],
            Self::Guest => &["198.19.30.0/24", "2001:db8:30::/64"],
            Self::Cloud => &TUNNEL_NETWORKS,
            Self::Wan | Self::Wan2 => &[],
        };
        texts.iter().map(|it| net(it)).collect()
    }
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Sender {
    Tenant(Link),
    Prefix(IpNet),
}

/// Whether each sender is allowed.
pub(super) type AccessPolicy = BTreeMap<Sender, bool>;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Route {
    Uplinks,
    Learned,
    Tunnel,
    /// Through the peer. The service may leave out its `security`.
    Peer {
        names_security: bool,
    },
    /// A port forward to [`Service::FORWARD_PORT`] of this server.
    Forward(IpAddr),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Scope {
    Private,
    Public,
    Rules,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Service {
    /// For a port forward, the public address.
    pub(super) prefix: IpNet,
    pub(super) port: Option<u16>,
    pub(super) route: Route,
    pub(super) scope: Scope,
    pub(super) is_enabled: bool,
    pub(super) access: AccessPolicy,
}

impl Service {
    pub(super) const FORWARD_PORT: u16 = 7001;
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Addresses {
    In(IpNet),
    NotIn(IpNet),
    Router,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Action {
    Allow,
    Drop,
    /// `allow` with a `rate-limit`.
    Limit,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Rule {
    pub(super) ingress: Option<Link>,
    /// [`Link::Wan`] stands for all uplinks.
    pub(super) egress: Option<Link>,
    pub(super) source: Option<Addresses>,
    pub(super) destination: Option<Addresses>,
    pub(super) port: Option<u16>,
    /// The rule is disabled while the site lacks this service.
    pub(super) service: Option<u32>,
    pub(super) action: Action,
    pub(super) is_enabled: bool,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent choices of the generator"
)]
pub(super) struct Site {
    /// Whether each configured link is enabled.
    pub(super) links: BTreeMap<Link, bool>,
    pub(super) is_wan_leased: bool,
    pub(super) has_default_routes: bool,
    /// The links with source NAT.
    pub(super) translating: Vec<Link>,
    /// Whether the tunnel has `remote-network 0.0.0.0/0`.
    pub(super) has_full_tunnel: bool,
    pub(super) has_peer: bool,
    /// The access policy of the router's ssh on the LAN.
    pub(super) ssh: AccessPolicy,
    pub(super) services: BTreeMap<u32, Service>,
    pub(super) rules: BTreeMap<u32, Rule>,
}

/// Configuration lines below `config authority`.
#[derive(Default)]
struct Lines(String);

impl Lines {
    fn add(&mut self, path: &str, setting: impl std::fmt::Display) {
        writeln!(self.0, "config authority {path} {setting}").unwrap();
    }

    fn add_access_policy(&mut self, path: &str, policy: &AccessPolicy) {
        for (sender, allows) in policy {
            let sender = match sender {
                Sender::Tenant(link) => link.name().to_owned(),
                Sender::Prefix(prefix) => prefix.to_string(),
            };
            let permission = if *allows { "allow" } else { "deny" };
            self.add(
                path,
                format!("access-policy {sender} permission {permission}"),
            );
        }
    }
}

impl Site {
    pub(super) fn has(&self, link: Link) -> bool {
        self.links.contains_key(&link)
    }

    pub(super) fn is_enabled(&self, link: Link) -> bool {
        self.links.get(&link) == Some(&true)
    }

    fn uplinks(&self) -> impl Iterator<Item = Link> {
        self.links.keys().copied().filter(|it| it.is_uplink())
    }

    pub(super) fn text(&self) -> String {
        let mut lines = Lines::default();
        lines.add("name", "site");
        for link in Link::ALL.into_iter().filter(|it| !it.is_uplink()) {
            lines.add("tenant", link.name());
        }
        for (link, is_enabled) in &self.links {
            self.write_link(&mut lines, *link, *is_enabled);
        }
        if self.has_peer {
            lines.add("security", "sites");
            for setting in [
                "private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=",
                "peer hub public-key pa6DZm35C/2QhwzjrjnRWrFd1BPs+4KBpqz+Bd6T40A=",
                &format!("peer hub prefix {PEER_NETWORK}"),
            ] {
                lines.add("router pair", setting);
            }
        }
        for (number, service) in &self.services {
            self.write_service(&mut lines, *number, service);
        }
        for (number, rule) in &self.rules {
            self.write_rule(&mut lines, *number, rule);
        }
        lines.0
    }

    fn write_link(&self, lines: &mut Lines, link: Link, is_enabled: bool) {
        let name = link.name();
        if link == Link::Cloud {
            return self.write_tunnel(lines, is_enabled);
        }
        let device = if link == Link::Servers { "lan" } else { name };
        let path = format!("router pair node a device-interface {device}");
        if link != Link::Servers {
            lines.add(&path, format!("interface-name {device}0"));
            lines.add(&path, format!("enabled {is_enabled}"));
        }
        let path = format!("{path} network-interface {name}");
        lines.add(&path, format!("global-id {}", link.global_id()));
        if link.is_uplink() {
            return self.write_uplink(lines, link, &path);
        }
        lines.add(&path, format!("tenant {name}"));
        lines.add(&path, format!("vlan {}", link as u8 + 10));
        for network in link.networks() {
            let address = network.hosts().find(|it| *it != network.network()).unwrap();
            let length = network.prefix_len();
            lines.add(&path, format!("address {address} prefix-length {length}"));
        }
        if link == Link::Lan {
            lines.add_access_policy(&format!("{path} host-service ssh"), &self.ssh);
        }
    }

    fn write_uplink(&self, lines: &mut Lines, link: Link, path: &str) {
        lines.add(
            path,
            format!("source-nat {}", self.translating.contains(&link)),
        );
        let mut addresses = vec![("198.18.2.1", 24, "198.18.2.2", "0.0.0.0/0")];
        if link == Link::Wan {
            addresses = vec![("2001:db8:2::1", 64, "2001:db8:2::10", "::/0")];
            if self.is_wan_leased {
                lines.add(path, "dhcp v4");
            } else {
                addresses.push((PUBLIC_ADDRESS, 24, "203.0.113.10", "0.0.0.0/0"));
            }
            if self.has_peer {
                lines.add(path, "inter-router-security sites");
                lines.add(path, "adjacency 198.51.100.2 hub peer hub");
            }
        }
        for (address, length, gateway, default) in addresses {
            lines.add(path, format!("address {address} prefix-length {length}"));
            lines.add(path, format!("address {address} gateway {gateway}"));
            if self.has_default_routes {
                let route = format!("static-route {default} {}", link as u8 + 10);
                let path = "router pair routing default-instance";
                lines.add(path, format!("{route} next-hop {gateway}"));
            }
        }
    }

    fn write_tunnel(&self, lines: &mut Lines, is_enabled: bool) {
        let path = "router pair tunnel cloud";
        for setting in [
            &format!("enabled {is_enabled}"),
            &format!("global-id {}", Link::Cloud.global_id()),
            "tenant cloud",
            "ipsec remote-address 198.51.100.3",
            "ipsec pre-shared-key the-key-of-the-property-test",
        ] {
            lines.add(path, setting);
        }
        if self.translating.contains(&Link::Cloud) {
            lines.add(path, "address 198.18.6.1 prefix-length 30");
            lines.add(path, "source-nat true");
        }
        let default = self.has_full_tunnel.then_some("0.0.0.0/0");
        for network in TUNNEL_NETWORKS.into_iter().chain(default) {
            lines.add(path, format!("remote-network {network}"));
        }
    }

    fn write_service(&self, lines: &mut Lines, number: u32, service: &Service) {
        let path = format!("service s{number}");
        lines.add(&path, format!("enabled {}", service.is_enabled));
        lines.add(&path, format!("scope {:?}", service.scope).to_lowercase());
        if let Some(port) = service.port {
            lines.add(&path, format!("transport tcp port-range {port}"));
        }
        lines.add_access_policy(&path, &service.access);
        let route = format!("router pair service-route s{number}");
        lines.add(&route, format!("service-name s{number}"));
        if matches!(service.route, Route::Forward(_)) {
            lines.add(&path, "interface-address wan");
        } else {
            lines.add(&path, format!("address {}", service.prefix));
        }
        match service.route {
            Route::Uplinks => {
                lines.add(&route, "next-hop a wan interface wan");
                if self.has(Link::Wan2) && service.prefix.addr().is_ipv4() {
                    let route = format!("{route}-backup");
                    lines.add(&route, format!("service-name s{number}"));
                    lines.add(&route, "priority 200");
                    lines.add(&route, "next-hop a wan2 interface wan2");
                }
            }
            Route::Learned => lines.add(&route, "use-learned-routes true"),
            Route::Tunnel => lines.add(&route, "next-hop a cloud interface cloud"),
            Route::Peer { names_security } => {
                lines.add(&route, "peer hub peer hub");
                if names_security {
                    lines.add(&path, "security sites");
                }
            }
            Route::Forward(server) => {
                lines.add(&route, format!("nat-target {server}"));
                lines.add(&route, format!("port-target {}", Service::FORWARD_PORT));
            }
        }
    }

    fn write_rule(&self, lines: &mut Lines, number: u32, rule: &Rule) {
        let path = format!("firewall rule {number}");
        let service = rule.service.filter(|it| self.services.contains_key(it));
        lines.add(
            &path,
            format!("enabled {}", rule.is_enabled && service == rule.service),
        );
        if let Some(number) = service {
            lines.add(&path, format!("service s{number}"));
        }
        if let Some(link) = rule.ingress {
            lines.add(&path, format!("ingress-interface {}", link.name()));
        }
        let egresses = match rule.egress {
            Some(Link::Wan) => self.uplinks().collect(),
            other => Vec::from_iter(other),
        };
        for link in egresses {
            lines.add(&path, format!("egress-interface {}", link.name()));
        }
        for (keyword, addresses) in [("source", rule.source), ("destination", rule.destination)] {
            match addresses {
                Some(Addresses::In(prefix)) => lines.add(&path, format!("{keyword} {prefix}")),
                Some(Addresses::NotIn(prefix)) => lines.add(&path, format!("{keyword} !{prefix}")),
                Some(Addresses::Router) => lines.add(&path, format!("{keyword} router")),
                None => {}
            }
        }
        if let Some(port) = rule.port {
            lines.add(&path, "protocol tcp");
            lines.add(&path, format!("destination-port {port}"));
        }
        let is_drop = rule.action == Action::Drop;
        lines.add(
            &path,
            if is_drop {
                "action drop"
            } else {
                "action allow"
            },
        );
        if rule.action == Action::Limit {
            lines.add(&path, "rate-limit 20");
        }
    }
}
