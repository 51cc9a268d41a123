//! Random edits of a site. A generated site is the result of several of them.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};

use super::site::{
    AccessPolicy, Action, Addresses, Link, PEER_NETWORK, PUBLIC_ADDRESS, Route, Rule, SSH_PORT,
    Scope, Sender, Service, Site, ip, net,
};

pub(super) const PORTS: [u16; 3] = [SSH_PORT, 443, Service::FORWARD_PORT];

const SOURCES: [&str; 8] = [
    "0.0.0.0/0",
    "::/0",
    "192.0.2.0/24",
    "192.0.2.10/32",
    "192.0.2.11/32",
    "198.19.30.0/24",
    "198.51.100.0/25",
    "2001:db8:1::/64",
];
const DESTINATIONS: [&str; 13] = [
    "0.0.0.0/0",
    "::/0",
    "192.0.2.0/24",
    "198.19.0.0/16",
    "198.19.0.0/25",
    "198.19.8.0/24",
    "198.19.8.10/32",
    "198.19.9.10/32",
    "198.19.20.0/24",
    "198.19.20.10/32",
    "198.51.100.0/24",
    "2001:db8:1::/64",
    "2001:db8:999::/64",
];

/// One commit. A new value of `None` deletes the entry.
#[derive(Clone, Debug)]
pub(super) enum Edit {
    /// Adds, enables or disables a link.
    Link(Link, bool),
    FullTunnel,
    Peer,
    Service(u32, Option<Service>),
    EnableService(u32, bool),
    /// Changes an entry in the access policy of a service, or of the router's ssh.
    Access(Option<u32>, Sender, Option<bool>),
    Rule(u32, Option<Rule>),
    EnableRule(u32, bool),
}

impl Edit {
    pub(super) fn apply(&self, site: &mut Site) {
        fn set<K: Ord, V>(map: &mut std::collections::BTreeMap<K, V>, key: K, value: Option<V>) {
            match value {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        match self.clone() {
            Self::Link(link, is_enabled) => set(&mut site.links, link, Some(is_enabled)),
            Self::FullTunnel => site.has_full_tunnel = true,
            Self::Peer => site.has_peer = true,
            Self::Service(number, service) => set(&mut site.services, number, service),
            Self::EnableService(number, is_enabled) => {
                site.services.get_mut(&number).unwrap().is_enabled = is_enabled;
            }
            Self::Access(None, sender, allows) => set(&mut site.ssh, sender, allows),
            Self::Access(Some(number), sender, allows) => {
                let service = site.services.get_mut(&number).unwrap();
                set(&mut service.access, sender, allows);
            }
            Self::Rule(number, rule) => set(&mut site.rules, number, rule),
            Self::EnableRule(number, is_enabled) => {
                site.rules.get_mut(&number).unwrap().is_enabled = is_enabled;
            }
        }
    }
}

pub(super) struct Generator(pub(super) StdRng);

impl Generator {
    pub(super) fn chance(&mut self, percent: u32) -> bool {
        self.0.random_ratio(percent, 100)
    }

    pub(super) fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        *values.choose(&mut self.0).unwrap()
    }

    fn maybe<T>(&mut self, percent: u32, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.chance(percent).then(|| value(self))
    }

    /// A site with a LAN and Internet access, after some edits.
    pub(super) fn site(&mut self) -> Site {
        let mut site = Site {
            links: [(Link::Lan, true), (Link::Wan, true)].into(),
            is_wan_leased: self.chance(40),
            has_default_routes: self.chance(60),
            has_peer: self.chance(40),
            ssh: [(Sender::Prefix(net("192.0.2.10/32")), true)].into(),
            ..Site::default()
        };
        for (link, percent) in [(Link::Wan, 80), (Link::Wan2, 80), (Link::Cloud, 25)] {
            site.translating.extend(self.maybe(percent, |_| link));
        }
        for link in [Link::Servers, Link::Guest, Link::Cloud, Link::Wan2] {
            if self.chance(55) {
                site.links.insert(link, true);
            }
        }
        for (number, prefix) in [(1, "0.0.0.0/0"), (2, "::/0")] {
            let route = self.pick(&[Route::Uplinks, Route::Uplinks, Route::Learned]);
            let is_tunnelled = site.has(Link::Cloud) && self.chance(20);
            let internet = Service {
                prefix: net(prefix),
                port: None,
                route: if is_tunnelled { Route::Tunnel } else { route },
                scope: Scope::Private,
                is_enabled: true,
                access: [(Sender::Tenant(Link::Lan), true)].into(),
            };
            site.services.insert(number, internet);
        }
        for _ in 0..self.0.random_range(0..12) {
            self.edit(&site).apply(&mut site);
        }
        site
    }

    pub(super) fn edit(&mut self, site: &Site) -> Edit {
        loop {
            if let Some(edit) = self.try_edit(site) {
                return edit;
            }
        }
    }

    fn try_edit(&mut self, site: &Site) -> Option<Edit> {
        let service = site.services.iter().choose(&mut self.0);
        let rule = site.rules.iter().choose(&mut self.0);
        let number = self.0.random_range(3..100);
        Some(match self.0.random_range(0..100) {
            0..8 => {
                let link = self.pick(&[Link::Servers, Link::Guest, Link::Cloud, Link::Wan2]);
                let can_be_disabled = matches!(link, Link::Guest | Link::Cloud);
                let is_enabled = !site.is_enabled(link);
                (is_enabled || can_be_disabled).then_some(Edit::Link(link, is_enabled))?
            }
            8 => (site.has(Link::Cloud) && !site.has_full_tunnel).then_some(Edit::FullTunnel)?,
            9 => (!site.has_peer).then_some(Edit::Peer)?,
            10..30 if !site.services.contains_key(&number) => {
                Edit::Service(number, Some(self.service(site)?))
            }
            30..32 => Edit::Service(*service?.0, None),
            32..39 => Edit::EnableService(*service?.0, !service?.1.is_enabled),
            39..57 => Edit::Access(Some(*service?.0), self.sender(), Some(self.chance(55))),
            57..61 => {
                let sender = service?.1.access.keys().choose(&mut self.0)?;
                Edit::Access(Some(*service?.0), *sender, None)
            }
            61..64 => Edit::Access(None, self.sender(), Some(self.chance(55))),
            64..92 if !site.rules.contains_key(&number) => {
                let mut rule = self.rule(site);
                // The oracle ignores the service, which is safe only for a rule that allows.
                let names_service = rule.action == Action::Allow && number % 3 == 0;
                rule.service = service.filter(|_| names_service).map(|it| *it.0);
                Edit::Rule(number, Some(rule))
            }
            92..96 => Edit::Rule(*rule?.0, None),
            96..100 => Edit::EnableRule(*rule?.0, !rule?.1.is_enabled),
            _ => return None,
        })
    }

    fn sender(&mut self) -> Sender {
        if self.chance(55) {
            let tenants = [
                Link::Lan,
                Link::Lan,
                Link::Guest,
                Link::Servers,
                Link::Cloud,
            ];
            Sender::Tenant(self.pick(&tenants))
        } else {
            Sender::Prefix(net(self.pick(&SOURCES)))
        }
    }

    fn service(&mut self, site: &Site) -> Option<Service> {
        let mut access =
            AccessPolicy::from_iter(self.maybe(60, |_| (Sender::Tenant(Link::Lan), true)));
        access.extend(self.maybe(50, |it| (it.sender(), it.chance(60))));
        let mut service = Service {
            prefix: net(self.pick(&DESTINATIONS)),
            port: self.maybe(35, |it| it.pick(&PORTS)),
            route: self.pick(&[Route::Uplinks, Route::Learned]),
            scope: self.pick(&[Scope::Private, Scope::Private, Scope::Rules]),
            is_enabled: true,
            access,
        };
        match self.0.random_range(0..10) {
            0 if site.has(Link::Cloud) => service.route = Route::Tunnel,
            1 | 2 if site.has_peer => {
                let names_security = self.chance(50);
                service.route = Route::Peer { names_security };
                service.prefix = net(PEER_NETWORK);
            }
            3..6 => {
                let has_servers = site.has(Link::Servers);
                let server = if has_servers {
                    "198.19.20.10"
                } else {
                    "192.0.2.10"
                };
                service.route = Route::Forward(ip(server));
                service.prefix = ip(PUBLIC_ADDRESS).into();
                service.port = Some(self.pick(&[SSH_PORT, 443]));
                service.scope =
                    self.pick(&[Scope::Public, Scope::Public, Scope::Private, Scope::Rules]);
                let outside = (Sender::Prefix(net("198.51.100.0/25")), true);
                service.access = self.maybe(50, |_| outside).into_iter().collect();
            }
            _ => {}
        }
        let is_same = |it: &Service| (it.prefix, it.port) == (service.prefix, service.port);
        (!site.services.values().any(is_same)).then_some(service)
    }

    fn addresses(&mut self, prefixes: &[&str]) -> Addresses {
        let prefix = net(self.pick(prefixes));
        if prefix.prefix_len() > 0 && self.chance(25) {
            Addresses::NotIn(prefix)
        } else {
            Addresses::In(prefix)
        }
    }

    fn rule(&mut self, site: &Site) -> Rule {
        let mut links: Vec<_> = site.links.keys().copied().collect();
        links.retain(|it| *it != Link::Wan2);
        let mut rule = Rule {
            service: None,
            ingress: self.maybe(70, |it| it.pick(&links)),
            egress: self.maybe(20, |it| it.pick(&links)),
            source: self.maybe(25, |it| it.addresses(&SOURCES)),
            destination: self.maybe(50, |it| it.addresses(&DESTINATIONS)),
            port: self.maybe(35, |it| it.pick(&PORTS)),
            action: self.pick(&[Action::Allow, Action::Allow, Action::Drop, Action::Limit]),
            is_enabled: true,
        };
        match self.0.random_range(0..14) {
            0 => (rule.destination, rule.egress) = (Some(Addresses::Router), None),
            1 if !site.is_wan_leased => {
                rule.destination = Some(Addresses::In(ip(PUBLIC_ADDRESS).into()));
                (rule.action, rule.egress) = (Action::Drop, None);
            }
            _ => {}
        }
        rule
    }
}
