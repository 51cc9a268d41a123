//! A routed interface or tunnel of the source.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::Domain;
use super::condition::Term;
use super::sets::SetKind;
use crate::source::{Node, Origin};
use crate::statement::{Statement, placeholder};

#[derive(Default)]
pub(crate) struct Interface {
    pub(crate) origin: Rc<Origin>,
    /// The name by which the source refers to the interface.
    pub(crate) id: String,
    /// The name in the output.
    pub(crate) name: String,
    /// The interface groups of the source that contain it.
    pub(crate) groups: Vec<String>,
    /// The source's device and the VLAN tag, or 0; `None` for a tunnel.
    pub(crate) device: Option<(String, u16)>,
    /// The addresses of the source machine itself.
    pub(crate) addresses: Vec<IpNet>,
    /// CARP, VRRP and alias addresses.
    pub(crate) virtual_addresses: Vec<IpNet>,
    /// The addresses of the other machine, as far as the source names them.
    pub(crate) peer_addresses: Vec<IpAddr>,
    pub(crate) uses_unicast_vrrp: bool,
    pub(crate) vrid: Option<u8>,
    pub(crate) mac_address: Option<String>,
    pub(crate) gateways: Vec<IpAddr>,
    /// Further settings of the network-interface or tunnel.
    pub(crate) settings: Statement,
}

impl Interface {
    pub(crate) fn new(node: &Node, id: &str) -> Self {
        Self {
            origin: Rc::clone(&node.origin),
            id: id.to_owned(),
            name: id.to_owned(),
            ..Self::default()
        }
    }

    pub(crate) fn all_addresses(&self) -> impl Iterator<Item = IpNet> {
        self.virtual_addresses
            .iter()
            .chain(&self.addresses)
            .copied()
    }

    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.all_addresses().any(|it| it.addr() == address)
    }

    pub(crate) fn is_on_link(&self, address: IpAddr) -> bool {
        self.all_addresses().any(|it| it.contains(&address))
    }

    pub(crate) fn has_setting(&self, name: &str) -> bool {
        self.settings.child(name).is_some()
    }

    /// Whether a provider supplies the address and the default route of `family`.
    pub(crate) fn is_client(&self, family: Domain) -> bool {
        if family == Domain::Ipv6 {
            self.has_setting("ipv6-client")
        } else {
            self.has_setting("dhcp") || self.has_setting("pppoe")
        }
    }

    pub(crate) fn is_dynamic(&self, family: Domain) -> bool {
        let other = if family == Domain::Ipv6 {
            "delegated-subnet"
        } else {
            "openvpn-client"
        };
        self.is_client(family) || self.has_setting(other)
    }

    pub(crate) fn has_family(&self, family: Domain) -> bool {
        self.is_dynamic(family)
            || self
                .all_addresses()
                .any(|it| Domain::of(it.addr()) == family)
    }

    pub(crate) fn is_uplink(&self) -> bool {
        !self.gateways.is_empty() || Domain::FAMILIES.iter().any(|it| self.is_client(*it))
    }

    /// The term `subnet:NAME`, for a rule of `family` or of both families.
    pub(crate) fn subnet(&self, family: Option<Domain>) -> Term {
        let text = format!("subnet:{}", self.name);
        if Domain::FAMILIES
            .iter()
            .any(|it| self.is_dynamic(*it) && family.is_none_or(|only| only == *it))
        {
            return Term::dynamic(SetKind::Address, &text);
        }
        let mut subnets: Vec<_> = self.all_addresses().map(Term::prefix).collect();
        // The rule's family excludes these, which its writer does only if the term can match them.
        let leased = Domain::FAMILIES
            .into_iter()
            .filter(|it| self.is_dynamic(*it));
        subnets.extend(leased.map(|it| Term::prefix(it.default_route())));
        Term::named(&text, &subnets)
    }

    /// The addresses that move with the active role. The first of a subnet has the source machine's own address beside
    /// it, if that stays with node a.
    pub(crate) fn shared_addresses(&self) -> Vec<(IpNet, Option<IpAddr>)> {
        let mut own = self.addresses.clone();
        let mut shared = Vec::new();
        for address in &self.virtual_addresses {
            let containing = self.all_addresses().filter(|it| it.contains(address));
            let length = containing.map(|it| it.prefix_len()).min();
            let address = length
                .and_then(|it| IpNet::new(address.addr(), it).ok())
                .unwrap_or(*address);
            own.retain(|it| it.addr() != address.addr());
            let is_first = !shared
                .iter()
                .any(|(it, _): &(IpNet, _)| it.contains(&address));
            let utility = own
                .extract_if(.., |it| {
                    is_first && self.vrid.is_some() && address.contains(&it.addr())
                })
                .next();
            shared.push((address, utility.map(|it| it.addr())));
        }
        shared.extend(own.into_iter().map(|it| (it, None)));
        shared.retain(|(it, _)| !matches!(it.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()));
        shared
    }
}

/// A WireGuard key of the source, or a placeholder if the source has only its name or a redacted form.
pub(crate) fn wireguard_key(text: &str, what: &str) -> String {
    if text.len() == 44 && text.ends_with('=') {
        text.to_owned()
    } else {
        placeholder(&format!("the WireGuard {what}"))
    }
}

/// A secret of the source, or a placeholder if it is missing or masked.
pub(crate) fn secret(text: &str, what: &str) -> String {
    if text.chars().all(|c| c == '*' || c == 'x') {
        placeholder(what)
    } else {
        text.to_owned()
    }
}
