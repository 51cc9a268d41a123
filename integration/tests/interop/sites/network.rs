//! The network around the routers. The Internet has no route to any site.
//!
//! ```text
//! host ── b1 ── wan1 ── gateway ══ delay, loss ══╗                    ┌── hub-a ──┐
//!                                             Internet ──── wan0 ─────┤           ├── host
//! host ── b2 ── wan2 ── gateway ══ delay, loss ══╝                    └── hub-b ──┘
//! ```

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use lab::delay_line::DelayLine;
use lab::host::{Host, NetChange};
use lab::link::Switch;

use super::config::HUB_WAN;
use super::layout::{
    FIRST_WAN_HOST_NUMBER, HUB_GATEWAY, INTERNET_SERVER, LAN_HOST_NUMBER, LineSpec, NatKind, Site,
    SitesSpec,
};
use crate::gateway::run_on_host;
use crate::site::{Dnsmasq, host_on};

/// The device by which a gateway faces the Internet.
const OUTSIDE_DEVICE: &str = "outside";
const DROP_ICMP_ERRORS_COMMAND: &str = "nft add table ip quiet; \
    add chain ip quiet leaving { type filter hook output priority 0; }; \
    add rule ip quiet leaving icmp type destination-unreachable drop";

pub(super) struct Network {
    pub(super) switch: Switch,
    /// The Internet, which is also the hub's gateway.
    pub(super) internet: Host,
    pub(super) lines: Vec<Line>,
    lan_hosts: Vec<(Site, Host)>,
}

/// An uplink of a branch: a Linux gateway, and its link to the Internet.
pub(super) struct Line {
    pub(super) spec: LineSpec,
    pub(super) gateway: Host,
    /// The host number of the gateway's outside address.
    outside_host_number: u8,
    /// The host number of the address that the gateway leases to the branch.
    leased_host_number: u8,
    dhcp_server: Option<Dnsmasq>,
    directory: PathBuf,
    _delay: DelayLine,
}

impl Network {
    pub(super) fn build(spec: &SitesSpec, directory: &Path) -> Result<Self> {
        let switch = Switch::new("switch")?;
        let internet = host_on("inet", HUB_WAN)
            .forwarding()
            .address(format!("{HUB_GATEWAY}/24"))
            .device("lo")
            .address(INTERNET_SERVER)
            .build_on(&switch)?;
        let (mut lines, mut lan_hosts) = (Vec::new(), Vec::new());
        for line in &spec.lines {
            lines.push(Line::build(*line, spec, (&switch, &internet), directory)?);
        }
        for site in spec.sites() {
            lan_hosts.push((site, build_lan(&switch, site)?));
        }
        Ok(Self {
            switch,
            internet,
            lines,
            lan_hosts,
        })
    }

    pub(super) fn lan_host(&self, site: Site) -> Result<&Host> {
        let found = self.lan_hosts.iter().find(|(it, _)| *it == site);
        found.map(|(_, host)| host).context("no such site")
    }

    pub(super) fn line_mut(&mut self, number: u8) -> Result<&mut Line> {
        let found = self.lines.iter_mut().find(|it| it.spec.number == number);
        found.context("no such line")
    }
}

/// Creates the LAN of `site`, whose bridge has the site's name. Returns the host on it.
fn build_lan(switch: &Switch, site: Site) -> Result<Host> {
    // With a short retransmission timeout, the defaults would end a connection attempt too early.
    let host = host_on(&format!("{}-pc", site.name()), &site.name())
        .sysctl("ipv4.tcp_syn_retries", "30")
        .sysctl("ipv4.tcp_synack_retries", "30")
        .address(format!("{}/24", site.ipv4_address(LAN_HOST_NUMBER)))
        .address(format!("{}/64", site.ipv6_address(LAN_HOST_NUMBER)))
        .gateway(site.ipv4_address(1))
        .gateway(site.ipv6_address(1))
        .build_on(switch)?;
    // Faster retransmissions of all flows would overload an unoptimised hub.
    let _needs_linux_6_15 = host.set_sysctl("ipv4.tcp_rto_max_ms", "2500");
    Ok(host)
}

impl Line {
    fn build(
        spec: LineSpec,
        sites: &SitesSpec,
        (switch, internet): (&Switch, &Host),
        directory: &Path,
    ) -> Result<Self> {
        let name = spec.name();
        let gateway = host_on(&format!("gw{}", spec.number), &name)
            .forwarding()
            .sysctl("ipv4.conf.all.promote_secondaries", "1")
            .address(format!("{}/24", spec.inside_address(1)))
            .build_on(switch)?;
        let delay_line = DelayLine::between(
            [(&gateway, OUTSIDE_DEVICE), (internet, &name)],
            sites.impairment,
            sites.loss_seed.rotate_left(8) ^ u64::from(spec.number),
        )?;
        let [upstream, outside] = [1, FIRST_WAN_HOST_NUMBER].map(|it| spec.outside_address(it));
        internet.add_address(&name, format!("{upstream}/24"))?;
        gateway.add_address(OUTSIDE_DEVICE, format!("{outside}/24"))?;
        gateway.add_route("default", upstream)?;
        if let Some(kind) = spec.nat {
            run_on_host(&gateway, &nat_command(kind))?;
        } else {
            let subnet = spec.inside_address(0);
            run_on_host(internet, &format!("ip route add {subnet}/24 via {outside}"))?;
        }
        if let Some(mtu) = spec.mtu_without_icmp {
            for (host, device) in [(&gateway, OUTSIDE_DEVICE), (internet, &name)] {
                host.apply(&[NetChange::Mtu(device, mtu)])?;
                run_on_host(host, DROP_ICMP_ERRORS_COMMAND)?;
            }
        }
        let mut line = Self {
            spec,
            gateway,
            outside_host_number: FIRST_WAN_HOST_NUMBER,
            leased_host_number: FIRST_WAN_HOST_NUMBER,
            dhcp_server: None,
            directory: directory.to_owned(),
            _delay: delay_line,
        };
        if spec.uses_dhcp {
            line.restart_dhcp_server()?;
        }
        Ok(line)
    }

    /// The gateway's current address on the Internet.
    pub(super) fn outside_address(&self) -> Ipv4Addr {
        self.spec.outside_address(self.outside_host_number)
    }

    pub(super) fn flush_nat(&self) -> Result<()> {
        run_on_host(&self.gateway, "conntrack --flush").map(drop)
    }

    /// Replaces the gateway's outside address, and with it all NAT mappings.
    pub(super) fn change_public_address(&mut self) -> Result<()> {
        let old = self.outside_address();
        self.outside_host_number += 1;
        let new = self.outside_address();
        self.gateway
            .add_address(OUTSIDE_DEVICE, format!("{new}/24"))?;
        run_on_host(
            &self.gateway,
            &format!("ip address del {old}/24 dev {OUTSIDE_DEVICE}"),
        )?;
        self.flush_nat()
    }

    /// Stops the traffic to the branch's address, and leases it another one at its next renewal.
    pub(super) fn change_leased_address(&mut self) -> Result<()> {
        let old = self.spec.inside_address(self.leased_host_number);
        self.leased_host_number += 1;
        run_on_host(&self.gateway, &format!("ip route add blackhole {old}"))?;
        self.restart_dhcp_server()
    }

    /// Stops or resumes the forwarding of the gateway. The branch keeps its carrier.
    pub(super) fn set_forwarding(&self, is_enabled: bool) -> Result<()> {
        Ok(self
            .gateway
            .set_sysctl("ipv4.ip_forward", if is_enabled { "1" } else { "0" })?)
    }

    /// Starts a DHCP server with a pool of one address. Option 58 requests a renewal every 5 s.
    fn restart_dhcp_server(&mut self) -> Result<()> {
        let address = self.spec.inside_address(self.leased_host_number);
        let leases = self.directory.join(format!("{}.leases", self.spec.name()));
        let options = format!(
            "--port=0 --no-ping --dhcp-authoritative --dhcp-range={address},{address},2m --dhcp-option=58,5 \
             --dhcp-leasefile={}",
            leases.display()
        );
        let server = Dnsmasq::new(options, leases.with_extension("out"));
        self.dhcp_server
            .insert(server)
            .set_running(&self.gateway, true)
    }
}

/// The command that makes a gateway a NAT which drops invalid and unsolicited packets.
fn nat_command(kind: NatKind) -> String {
    let ports = match kind {
        NatKind::PreservesPorts => "",
        NatKind::RandomPorts => "fully-random",
    };
    format!(
        "nft add table ip nat; \
         add chain ip nat leaving {{ type nat hook postrouting priority 100; }}; \
         add rule ip nat leaving oifname {OUTSIDE_DEVICE} masquerade {ports}; \
         add chain ip nat passing {{ type filter hook forward priority 0; }}; \
         add rule ip nat passing ct state invalid drop; \
         add rule ip nat passing iifname {OUTSIDE_DEVICE} ct state new drop; \
         add chain ip nat arriving {{ type filter hook input priority 0; }}; \
         add rule ip nat arriving iifname {OUTSIDE_DEVICE} drop"
    )
}
