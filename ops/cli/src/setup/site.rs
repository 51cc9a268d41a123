//! Generates the configuration of a two-node NAT router for `tandem setup`.

use std::net::Ipv4Addr;

use config::quote;
use ipnet::Ipv4Net;

use crate::failure::Failure;

/// Two IPv4 addresses: those of nodes a and b, or the ends of a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct IpPair(pub(super) Ipv4Addr, pub(super) Ipv4Addr);

/// How the uplink gets its IPv4 address.
pub(super) enum WanAddress {
    /// A fixed address and its gateway.
    Static(Ipv4Net, Ipv4Addr),
    Dhcp,
    Pppoe {
        user: String,
        password: String,
    },
}

/// The optional settings of the uplink, as validated text.
pub(super) struct UplinkSettings {
    pub(super) vlan: Option<String>,
    pub(super) mac: Option<String>,
    pub(super) has_ipv6: bool,
    pub(super) upload_rate: Option<String>,
    pub(super) download_rate: Option<String>,
    pub(super) address_hook: Option<String>,
}

pub(super) struct SiteSettings {
    pub(super) router: String,
    pub(super) lan_device: String,
    pub(super) lan_address: Ipv4Net,
    pub(super) node_addresses: IpPair,
    pub(super) wan_device: String,
    pub(super) wan_address: WanAddress,
    pub(super) uplink: UplinkSettings,
    pub(super) dhcp_range: Option<IpPair>,
    pub(super) dns: Vec<Ipv4Addr>,
    pub(super) vrid: u8,
    pub(super) ha_addresses: IpPair,
}

impl SiteSettings {
    /// Generates the site's configuration text, and validates it.
    pub(super) fn configuration(&self) -> Result<String, Failure> {
        let router = format!("router {}", self.router);
        let mut lines = [
            "name site",
            "tenant lan name lan",
            "service internet address 0.0.0.0/0",
            "service internet access-policy lan permission allow",
            &format!("{router} service-route internet service-name internet"),
            &format!("{router} service-route internet next-hop a wan interface wan"),
        ]
        .map(str::to_owned)
        .to_vec();
        if self.uplink.has_ipv6 {
            lines.push("service internet address ::/0".to_owned());
        }
        for server in &self.dns {
            lines.push(format!("{router} dns server {server}"));
        }
        let (lan, wan) = (self.lan_settings(), self.wan_settings());
        lines.extend(device_lines(
            &router,
            "lan",
            &self.lan_device,
            self.vrid,
            &lan,
        ));
        lines.extend(device_lines(
            &router,
            "wan",
            &self.wan_device,
            self.vrid + 1,
            &wan,
        ));
        if let Some(mac) = &self.uplink.mac {
            lines.push(format!(
                "{router} node a device-interface wan shared-phys-address {mac}"
            ));
        }
        lines.push(format!("{router} node b mirror a"));
        lines.push(format!("{router} node b device-interface lan network-interface lan address {} utility-ip-address {}", self.lan_address.addr(), self.node_addresses.1));
        let text = format!("config authority\n    {}\nexit\n", lines.join("\n    "));
        config::check(&text).map_err(|problems| {
            let errors = problems.into_iter().filter(config::Problem::is_error);
            let errors = errors.map(|it| config::Problem { at: None, ..it }.to_string());
            let errors = errors.collect::<Vec<_>>().join("\n");
            let why = format!("these settings are not valid, and nothing was written:\n{errors}");
            Failure::command(why)
        })?;
        Ok(text)
    }

    fn lan_settings(&self) -> Vec<String> {
        let (ip, length) = (self.lan_address.addr(), self.lan_address.prefix_len());
        let mut settings = vec![
            "tenant lan".to_owned(),
            format!("address {ip} prefix-length {length}"),
            format!("address {ip} utility-ip-address {}", self.node_addresses.0),
        ];
        if let Some(IpPair(first, last)) = self.dhcp_range {
            settings.push(format!(
                "address {ip} host-service dhcp-server address-pool {first} end-address {last}"
            ));
        }
        if self.dhcp_range.is_some() || !self.dns.is_empty() {
            settings.push("dns-forwarder true".to_owned());
        }
        if self.uplink.has_ipv6 {
            settings.push("delegated-subnet wan subnet-id 0".to_owned());
            settings.push("router-advertisement true".to_owned());
        }
        settings
    }

    fn wan_settings(&self) -> Vec<String> {
        let mut settings = vec![
            "source-nat true".to_owned(),
            "translate-global-ipv6 false".to_owned(),
        ];
        match &self.wan_address {
            WanAddress::Static(address, gateway) => {
                let (ip, length) = (address.addr(), address.prefix_len());
                settings.push(format!("address {ip} prefix-length {length}"));
                settings.push(format!("address {ip} gateway {gateway}"));
            }
            WanAddress::Dhcp => settings.push("dhcp v4".to_owned()),
            WanAddress::Pppoe { user, password } => {
                settings.push(format!("pppoe user-name {}", quote(user)));
                settings.push(format!("pppoe password {}", quote(password)));
            }
        }
        let uplink = &self.uplink;
        for (leaf, value) in [
            ("vlan", uplink.vlan.as_deref()),
            ("ipv6-client enabled", uplink.has_ipv6.then_some("true")),
            ("shaping upload-rate", uplink.upload_rate.as_deref()),
            ("shaping download-rate", uplink.download_rate.as_deref()),
        ] {
            settings.extend(value.map(|it| format!("{leaf} {}", quote(it))));
        }
        settings
    }
}

fn device_lines(
    router: &str,
    name: &str,
    linux: &str,
    vrid: u8,
    settings: &[String],
) -> Vec<String> {
    let mut lines = vec![
        format!("{router} node a device-interface {name}"),
        format!("    interface-name {}", quote(linux)),
        "    vrrp enabled true".to_owned(),
        format!("    vrrp vrid {vrid}"),
        "    vrrp advertisement-interval 100".to_owned(),
    ];
    for setting in settings {
        lines.push(format!("    network-interface {name} {setting}"));
    }
    lines.push("exit".to_owned());
    lines
}
