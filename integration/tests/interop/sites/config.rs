//! Generates the configuration of each router.

use lab::topology::Side;

use super::layout::{
    ALL_SITES_PREFIXES, FIRST_BRANCH, FIRST_WAN_HOST_NUMBER, HUB, HUB_GATEWAY, HUB_WAN_ADDRESS,
    HubForm, RecoveryMode, Site, SitesSpec,
};

/// The name of the device-interface and network-interface of the hub's uplink, and of its device.
pub(super) const HUB_WAN: &str = "wan0";
/// The name of the device-interface and network-interface of each LAN, and of its device.
pub(super) const LAN: &str = "lan0";

struct KeyPair {
    private: &'static str,
    public: &'static str,
}

/// The keys of the hub's router on `side`. A pair has only those of side a.
fn hub_keys(side: Side) -> KeyPair {
    match side {
        Side::A => KeyPair {
            private: "WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=",
            public: "o82e5fDpsHwdO91h1ttJVFKpt9lnBDxs+2lFSgvLb0w=",
        },
        Side::B => KeyPair {
            private: "2AOreYJkoaL4SZK76XikFq8XQcjmvR6B7VzhtrriRXs=",
            public: "6pppF26167EOgU+8xRamKdGsQH76/DUqMFFR4A8S3Fk=",
        },
    }
}

fn branch_keys(branch: Site) -> KeyPair {
    if branch == FIRST_BRANCH {
        KeyPair {
            private: "eJxL3xupJdPLuPK93TOwIAl+QFTO5nnfbtfV1H1y6Vs=",
            public: "dBS7BJ8c6V34jleLPUCgyG/9DvCYiP/FNjuct54J2Cw=",
        }
    } else {
        KeyPair {
            private: "iG/PbfZ9qN36clt65rU9d05xZBnv8VC2roaR2Z3bfV0=",
            public: "7lXtxjybJ3DMQOOzPL1VzhANAews/cRyKoF+1DVUL18=",
        }
    }
}

/// The configuration of the hub's router `name`, whose first node is on `side`.
pub(super) fn hub_config(spec: &SitesSpec, name: &str, side: Side) -> String {
    let mut config = RouterConfig::new(spec, HUB, name);
    config.add_uplink(HUB_WAN);
    config.set_on_interface(
        HUB_WAN,
        &format!("address {HUB_WAN_ADDRESS} prefix-length 24"),
    );
    config.set_on_interface(
        HUB_WAN,
        &format!("address {HUB_WAN_ADDRESS} gateway {HUB_GATEWAY}"),
    );
    if spec.is_encrypted() {
        config.set_on_router(&format!("private-key {}", hub_keys(side).private));
        for branch in spec.branches() {
            let peer = branch.name();
            config.set_on_interface(HUB_WAN, &format!("adjacency 0.0.0.0 {peer} peer {peer}"));
            config.set_on_router(&format!(
                "peer {peer} public-key {}",
                branch_keys(branch).public
            ));
            config.set_on_router(&format!("peer {peer} tenant lan"));
            for prefix in branch.prefixes() {
                config.set_on_router(&format!("peer {peer} prefix {prefix}"));
            }
        }
    } else {
        for line in &spec.lines {
            let (address, peer) = (line.first_public_address(), line.branch.name());
            config.set_on_interface(HUB_WAN, &format!("adjacency {address} {peer} peer {peer}"));
        }
    }
    match spec.hub {
        HubForm::SingleNode => {}
        HubForm::Pair => {
            config.add_vrrp(100, 100);
            config.set_on_router("node b mirror a");
        }
        HubForm::TwoRouters => {
            // Without an HA link, a stall of three intervals causes a takeover.
            config.add_vrrp(250, if side == Side::A { 110 } else { 100 });
            config.add_utility_addresses(side);
            for interface in [LAN, HUB_WAN] {
                config.set_on_router(&format!("redundancy-group hub member a {interface} node a"));
            }
        }
    }
    config.lines.concat()
}

pub(super) fn branch_config(spec: &SitesSpec, branch: Site) -> String {
    let mut config = RouterConfig::new(spec, branch, &branch.name());
    for line in spec.lines_of(branch) {
        let (uplink, own) = (line.name(), line.inside_address(FIRST_WAN_HOST_NUMBER));
        config.add_uplink(&uplink);
        config.set_on_interface(
            &uplink,
            &format!("adjacency {HUB_WAN_ADDRESS} hub peer hub"),
        );
        if line.uses_dhcp {
            config.set_on_interface(&uplink, "dhcp v4");
        } else {
            let gateway = line.inside_address(1);
            config.set_on_interface(&uplink, &format!("address {own} prefix-length 24"));
            config.set_on_interface(&uplink, &format!("address {own} gateway {gateway}"));
        }
    }
    if spec.is_encrypted() {
        config.set_on_router(&format!("private-key {}", branch_keys(branch).private));
        let hub_routers = if spec.hub == HubForm::TwoRouters {
            2
        } else {
            1
        };
        for side in Side::BOTH.into_iter().take(hub_routers) {
            config.set_on_router(&format!("peer hub public-key {}", hub_keys(side).public));
        }
    }
    config.lines.concat()
}

struct RouterConfig<'a> {
    spec: &'a SitesSpec,
    site: Site,
    router: String,
    lines: Vec<String>,
}

impl<'a> RouterConfig<'a> {
    /// Starts the configuration of `router` at `site` with its LAN, services and service routes.
    fn new(spec: &'a SitesSpec, site: Site, router: &str) -> Self {
        let mut config = Self {
            spec,
            site,
            router: router.to_owned(),
            lines: Vec::new(),
        };
        config.set("name sites");
        config.set("tenant lan name lan");
        config.set("service-policy resilient session-resiliency failover");
        config.set(match spec.recovery_mode {
            RecoveryMode::PacketBased => "session-recovery-detection mode packet-based",
            RecoveryMode::InactivityBased => "session-recovery-detection mode inactivity-based",
        });
        config.set_on_router(&format!("peering-name {}", site.name()));
        config.set_on_device(LAN, &format!("interface-name {LAN}"));
        config.set_on_interface(LAN, "tenant lan");
        config.set_on_interface(
            LAN,
            &format!("address {} prefix-length 24", site.ipv4_address(1)),
        );
        config.set_on_interface(
            LAN,
            &format!("address {} prefix-length 64", site.ipv6_address(1)),
        );
        if spec.is_encrypted() {
            config.add_encrypted_service();
        } else {
            config.add_plain_services();
        }
        config
    }

    /// Adds one service for all sites, and one for the Internet.
    fn add_encrypted_service(&mut self) {
        self.set("security sites name sites");
        self.add_service("sites", &ALL_SITES_PREFIXES.map(str::to_owned));
        self.set("service sites security sites");
        self.add_route("local", "sites", "use-learned-routes true");
        let peers = if self.site == HUB {
            self.spec.branches()
        } else {
            vec![HUB]
        };
        for peer in peers.into_iter().map(Site::name) {
            self.add_route(&peer, "sites", &format!("peer {peer} peer {peer}"));
        }
        self.add_service("internet", &["0.0.0.0/0".to_owned()]);
    }

    /// Adds a service for each site that has servers.
    fn add_plain_services(&mut self) {
        self.set("security sites key 1 secret only-for-the-laboratory-0123456789");
        let spec = self.spec;
        for site in spec.sites() {
            let name = site.name();
            if spec.clients_and_servers.iter().any(|(_, to)| *to == site) {
                self.add_service(&name, &site.prefixes());
                if site == self.site {
                    self.add_route(&name, &name, "use-learned-routes true");
                } else {
                    self.add_route(&name, &name, &format!("peer {name} peer {name}"));
                }
            }
        }
    }

    fn add_service(&mut self, name: &str, prefixes: &[String]) {
        for prefix in prefixes {
            self.set(&format!("service {name} address {prefix}"));
        }
        self.set(&format!(
            "service {name} access-policy lan permission allow"
        ));
        self.set(&format!("service {name} service-policy resilient"));
    }

    fn add_route(&mut self, name: &str, service: &str, target: &str) {
        self.set_on_router(&format!("service-route {name} service-name {service}"));
        self.set_on_router(&format!("service-route {name} {target}"));
    }

    fn add_uplink(&mut self, name: &str) {
        self.set_on_device(name, &format!("interface-name {name}"));
        self.set_on_interface(name, "inter-router-security sites");
        if self.spec.is_encrypted() {
            self.set_on_interface(name, "source-nat true");
            self.add_route(
                name,
                "internet",
                &format!("next-hop a {name} interface {name}"),
            );
        }
    }

    fn add_vrrp(&mut self, interval_ms: u16, priority: u8) {
        for (device, vrid) in [(LAN, 10), (HUB_WAN, 11)] {
            self.set_on_device(device, "vrrp enabled true");
            self.set_on_device(device, &format!("vrrp vrid {vrid}"));
            self.set_on_device(device, &format!("vrrp priority {priority}"));
            self.set_on_device(
                device,
                &format!("vrrp advertisement-interval {interval_ms}"),
            );
        }
    }

    /// Gives the hub's router on `side` its own addresses, from which it sends VRRP advertisements.
    fn add_utility_addresses(&mut self, side: Side) {
        let host = 2 + side.member_id();
        for (interface, shared, own) in [
            (
                LAN,
                HUB.ipv4_address(1).to_string(),
                HUB.ipv4_address(host).to_string(),
            ),
            (
                LAN,
                HUB.ipv6_address(1).to_string(),
                HUB.ipv6_address(host).to_string(),
            ),
            (
                HUB_WAN,
                HUB_WAN_ADDRESS.to_string(),
                format!("198.51.100.{host}"),
            ),
        ] {
            self.set_on_interface(
                interface,
                &format!("address {shared} utility-ip-address {own}"),
            );
        }
    }

    fn set(&mut self, setting: &str) {
        self.lines.push(format!("config authority {setting}\n"));
    }

    fn set_on_router(&mut self, setting: &str) {
        self.set(&format!("router {} {setting}", self.router));
    }

    fn set_on_device(&mut self, name: &str, setting: &str) {
        self.set_on_router(&format!("node a device-interface {name} {setting}"));
    }

    fn set_on_interface(&mut self, name: &str, setting: &str) {
        self.set_on_device(name, &format!("network-interface {name} {setting}"));
    }
}
