//! The network around the nodes. Hosts keep the kernel's offloads, and have GRO on.
//!
//! ```text
//! hosts of each LAN ── lan0 ──┬─ a ─┬── wan0 ── provider ──┬── Internet
//!           witness ── ha0 ───┴─ b ─┴── wan1 ── provider ──┘
//! ```

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use integration::packages;
use lab::VlanTrunk;
use lab::host::Host;
use lab::link::Switch;
use lab::pppoe::AccessConcentrator;
use lab::process::Process;
use lab::site::HostSpec;
use lab::topology::Side;
use parking_lot::Mutex;
use types::MacAddr;

use super::block_list;
use super::broadband::STATIC_HOST_INTERFACE_ID;
use super::broadband::dynamic_dns::DynamicDns;
use super::broadband::provider::{Delegation, start_concentrator};
use super::layout::{
    INTERNET_HOST, INTERNET_HOST_V6, LAN_DEVICE, Lan, NO_NAT_RULE_SERVER, OTHER_INTERNET_HOSTS,
    OUT_OF_SUBNET_GATEWAY, SOURCE_NAT_RULE_SERVER, SiteLayout, Uplink, WAN_DEVICE,
};
use super::remote_site::RemoteSite;
use super::tunnel_peers::{TunnelPeer, TunnelPeers};
use super::web_server::WebServer;
use crate::gateway::run_on_host;

/// The device by which a LAN host or a provider faces the nodes.
pub(crate) const HOST_DEVICE: &str = "eth0";
/// The host number of the statically addressed host on each LAN.
pub(super) const STATIC_HOST_NUMBER: u8 = 80;
/// The MAC address of `host desk` in `extended.conf`.
const STATIC_HOST_MAC: MacAddr = MacAddr([2, 3, 0, 0, 0x0d, 0]);
pub(super) const INTERNET_BRIDGE_NAME: &str = "backbone";

pub(super) struct Topology {
    pub(super) layout: SiteLayout,
    pub(super) directory: PathBuf,
    pub(super) switch: Switch,
    pub(super) lans: Vec<LanHosts>,
    pub(super) providers: Vec<Provider>,
    pub(super) internet: Host,
    pub(super) resolver: Dnsmasq,
    /// The peer of the router, if the layout has one.
    pub(super) remote_site: Option<RemoteSite>,
    tunnel_peers: Option<TunnelPeers>,
    pub(super) dynamic_dns: DynamicDns,
    _block_list: WebServer,
    _trunks: Vec<VlanTrunk>,
}

pub(super) struct LanHosts {
    pub(super) lan: Lan,
    /// A LAN host with a static IPv4 address, which configures IPv6 from router advertisements.
    pub(super) static_host: Host,
    /// A LAN host that keeps renewing one DHCP lease.
    pub(super) lease_renewing_host: Arc<Host>,
    /// A LAN host that requests each DHCP lease with a new MAC address.
    pub(super) new_lease_host: Arc<Host>,
    bridge: String,
}

pub(super) struct Provider {
    pub(super) uplink: Uplink,
    pub(super) host: Host,
    pub(super) dhcp: Dnsmasq,
    pub(super) delegation: Option<Delegation>,
    concentrator: Option<AccessConcentrator>,
    pub(super) lease_file: PathBuf,
    /// The address that the provider gives the router. Clients on the Internet follow it, as with dynamic DNS.
    pub(super) public_address: Arc<Mutex<Ipv4Addr>>,
    /// The uplink with the subnet that is now in use.
    current: Uplink,
}

impl Topology {
    pub(super) fn build(layout: SiteLayout, directory: &Path) -> Result<Self> {
        let switch = Switch::new("switch")?;
        for bridge in layout.devices().into_iter().chain([INTERNET_BRIDGE_NAME]) {
            switch.add_bridge(bridge)?;
        }
        let vlans: Vec<_> = layout.lans().iter().filter_map(|it| it.vlan).collect();
        let trunks = build_trunks(&switch, &vlans)?;
        let addresses = [INTERNET_HOST].into_iter().chain(OTHER_INTERNET_HOSTS);
        let internet = host_on("inet", INTERNET_BRIDGE_NAME)
            .addresses(addresses.map(|it| format!("{it}/24")))
            .address(format!("{INTERNET_HOST_V6}/64"))
            .build_on(&switch)?;
        let lans = layout
            .lans()
            .into_iter()
            .map(|lan| LanHosts::build(&switch, trunks.first(), layout, lan));
        let providers = layout
            .uplinks()
            .into_iter()
            .zip(2..)
            .map(|(uplink, number)| {
                Provider::build(&switch, &internet, layout, uplink, number, directory)
            });
        // The servers of names that start with the label `dead` never answer.
        run_on_host(
            &internet,
            "nft add table ip dns; add chain ip dns input { type filter hook input priority 0; }; \
             add rule ip dns input udp dport 53 @th,160,40 0x0464656164 drop",
        )?;
        let mut topology = Self {
            layout,
            directory: directory.to_owned(),
            lans: lans.collect::<Result<_>>()?,
            providers: providers.collect::<Result<_>>()?,
            // Like a public resolver, it answers every query: other names do not exist.
            resolver: Dnsmasq::new(
                format!("--address=/example/{INTERNET_HOST} --address=/#/"),
                directory.join("resolver.out"),
            ),
            remote_site: None,
            tunnel_peers: None,
            dynamic_dns: DynamicDns::start(&internet)?,
            _block_list: block_list::start_server(&internet)?,
            switch,
            internet,
            _trunks: trunks,
        };
        if layout.uses_extended_config_file() {
            topology
                .backup_provider()?
                .add_out_of_subnet_gateway_and_servers(topology.first_lan()?.lan)?;
            topology.tunnel_peers = Some(TunnelPeers::start(&topology)?);
        }
        if layout.has_peer() {
            let remote_site = RemoteSite::start(&topology.switch, INTERNET_BRIDGE_NAME, directory)?;
            topology.remote_site = Some(remote_site);
        }
        Ok(topology)
    }

    pub(super) fn tunnel_peers(&self) -> impl Iterator<Item = &TunnelPeer> {
        self.tunnel_peers.iter().flat_map(|it| &it.all)
    }

    /// Connects a host with the address [`internet_address`] of `number`, which reaches both uplinks.
    pub(super) fn add_internet_host(&self, name: &str, number: u8) -> Result<Host> {
        let host = host_on(name, INTERNET_BRIDGE_NAME)
            .address(format!("{}/24", internet_address(number)))
            .build_on(&self.switch)?;
        for (uplink, provider) in self.layout.uplinks().into_iter().zip(2..) {
            for subnet in [uplink, uplink.with_renumbered_subnet()].map(|it| it.address(0)) {
                host.add_route(format!("{subnet}/24"), internet_address(provider))?;
            }
        }
        Ok(host)
    }

    /// The provider of the second uplink.
    pub(super) fn backup_provider(&self) -> Result<&Provider> {
        self.providers
            .get(1)
            .context("the layout has no second uplink")
    }

    pub(super) fn concentrator(&self) -> Result<&AccessConcentrator> {
        self.providers
            .iter()
            .find_map(|it| it.concentrator.as_ref())
            .context("the layout has no PPPoE line")
    }

    /// The providers' prefix delegations, with that of the preferred uplink first.
    pub(super) fn delegations(&self) -> impl Iterator<Item = &Delegation> {
        self.providers
            .iter()
            .filter_map(|it| it.delegation.as_ref())
    }

    pub(super) fn first_lan(&self) -> Result<&LanHosts> {
        self.lans.first().context("the layout has no LAN")
    }

    pub(super) fn preferred_uplink(&self) -> Result<Uplink> {
        Ok(self
            .providers
            .first()
            .context("the layout has no uplink")?
            .uplink)
    }

    /// Drops the frames from and to switch ports that match these nftables expressions. Carriers stay up.
    pub(super) fn drop_frames(&self, from: &[String], to: &[String]) -> Result<()> {
        let mut lines = vec![
            "flush ruleset".to_owned(),
            "add table bridge faults".to_owned(),
        ];
        for (hook, key, ports) in [
            ("prerouting", "iifname", from),
            ("postrouting", "oifname", to),
        ] {
            lines.push(format!(
                "add chain bridge faults {hook} {{ type filter hook {hook} priority 0; }}"
            ));
            lines.extend(
                ports
                    .iter()
                    .map(|port| format!("add rule bridge faults {hook} {key} {port} drop")),
            );
        }
        run_on_host(self.switch.host(), &format!("nft {}", lines.join("; "))).map(drop)
    }
}

impl LanHosts {
    fn build(
        switch: &Switch,
        trunk: Option<&VlanTrunk>,
        layout: SiteLayout,
        lan: Lan,
    ) -> Result<Self> {
        let bridge = trunk
            .zip(lan.vlan)
            .map_or(LAN_DEVICE.to_owned(), |(trunk, vlan)| {
                trunk.access_bridge_name(vlan)
            });
        let host = |kind| host_on(&format!("{kind}{}", lan.vlan.unwrap_or(0)), &bridge);
        let mut desk = host("desk");
        if layout.uses_extended_config_file() {
            desk = desk.mac(STATIC_HOST_MAC);
        }
        let static_host = desk
            .address(format!("{}/24", lan.address(STATIC_HOST_NUMBER)))
            .gateway(lan.address(1))
            .build_on(switch)?;
        static_host.set_sysctl(&format!("ipv6.conf.{HOST_DEVICE}.accept_ra"), "1")?;
        if layout.is_broadband() {
            // Linux accepts a fixed interface ID only on a device that solicits routers.
            static_host.set_sysctl(
                &format!("ipv6.conf.{HOST_DEVICE}.router_solicitations"),
                "3",
            )?;
            run_on_host(
                &static_host,
                &format!("ip token set ::{STATIC_HOST_INTERFACE_ID:x} dev {HOST_DEVICE}"),
            )?;
        }
        Ok(Self {
            lan,
            static_host,
            lease_renewing_host: Arc::new(host("resident").build_on(switch)?),
            new_lease_host: Arc::new(host("visitor").build_on(switch)?),
            bridge,
        })
    }

    /// Connects another host to this LAN, without addresses.
    pub(super) fn add_host(&self, switch: &Switch, name: &str) -> Result<Host> {
        Ok(host_on(name, &self.bridge).build_on(switch)?)
    }
}

impl Provider {
    /// Builds the provider's host for `uplink` and connects it to the Internet host. `number` is its host number on the
    /// backbone.
    fn build(
        switch: &Switch,
        internet: &Host,
        layout: SiteLayout,
        uplink: Uplink,
        number: u8,
        directory: &Path,
    ) -> Result<Self> {
        let host = host_on(uplink.device, uplink.device)
            .port(INTERNET_BRIDGE_NAME, "eth1")
            .address(format!("198.18.200.{number}/24"))
            .gateway(INTERNET_HOST)
            .forwarding()
            .build_on(switch)?;
        let [leased_address, gateway] = [1, 2].map(|it| uplink.address(it));
        let mut concentrator = None;
        if uplink.uses_pppoe {
            concentrator = Some(start_concentrator(switch, &host, uplink)?);
        } else {
            host.add_address(HOST_DEVICE, format!("{gateway}/24"))?;
        }
        // A redirect for the subnet that the provider has left would stay in the senders' caches after it returns.
        for device in ["all", "eth1"] {
            host.set_sysctl(&format!("ipv4.conf.{device}.send_redirects"), "0")?;
        }
        for subnet in [uplink, uplink.with_renumbered_subnet()].map(|it| it.address(0)) {
            internet.add_route(format!("{subnet}/24"), format!("198.18.200.{number}"))?;
        }
        let mut delegation = None;
        if layout.is_broadband() {
            delegation = Some(Delegation::start(
                &host, internet, uplink, number, directory,
            )?);
        } else if uplink.device == WAN_DEVICE {
            add_static_ipv6(&host, internet)?;
        }
        let lease_file = directory.join(format!("{}.leases", uplink.name));
        Ok(Self {
            uplink,
            host,
            dhcp: Dnsmasq::new(
                dhcp_options(leased_address, &lease_file),
                lease_file.with_extension("out"),
            ),
            delegation,
            concentrator,
            lease_file,
            public_address: Arc::new(Mutex::new(leased_address)),
            current: uplink,
        })
    }

    /// Adds the addresses that `extended.conf` expects on the second uplink, and a route back to `lan` for flows
    /// without source NAT. The Internet host has no such route.
    fn add_out_of_subnet_gateway_and_servers(&self, lan: Lan) -> Result<()> {
        // The provider answers no ARP request for its servers, so they are reachable only through the gateway.
        self.host
            .set_sysctl(&format!("ipv4.conf.{HOST_DEVICE}.arp_ignore"), "1")?;
        let (lan_subnet, router) = (lan.address(0), self.uplink.address(1));
        for line in [
            format!("ip address add {OUT_OF_SUBNET_GATEWAY}/32 dev {HOST_DEVICE}"),
            format!("ip address add {NO_NAT_RULE_SERVER}/32 dev lo"),
            format!("ip address add {SOURCE_NAT_RULE_SERVER}/32 dev lo"),
            format!("ip route add {lan_subnet}/24 via {router}"),
        ] {
            run_on_host(&self.host, &line)?;
        }
        Ok(())
    }

    /// Gives the provider its usual subnet or the other one. A change stops its DHCP server and deletes the lease.
    pub(super) fn set_subnet_renumbered(&mut self, is_other: bool) -> Result<()> {
        let wanted = if is_other {
            self.uplink.with_renumbered_subnet()
        } else {
            self.uplink
        };
        let (old, new) = (self.current.address(2), wanted.address(2));
        if old != new {
            // In this order the device always has an address, and so keeps its routes.
            self.host.add_address(HOST_DEVICE, format!("{new}/24"))?;
            run_on_host(
                &self.host,
                &format!("ip address del {old}/24 dev {HOST_DEVICE}"),
            )?;
            self.current = wanted;
            *self.public_address.lock() = wanted.address(1);
            self.dhcp = Dnsmasq::new(
                dhcp_options(wanted.address(1), &self.lease_file),
                self.dhcp.log.clone(),
            );
            std::fs::write(&self.lease_file, "")?;
        }
        Ok(())
    }

    /// Makes the provider lease the address with host number `number`. A change stops its DHCP server or PPPoE
    /// session, and the traffic to the old address.
    pub(super) fn set_leased_address(&mut self, number: u8) -> Result<()> {
        let new = self.current.address(number);
        let old = std::mem::replace(&mut *self.public_address.lock(), new);
        if let Some(concentrator) = &self.concentrator {
            concentrator.set_client_address(new)?;
        } else if old != new {
            run_on_host(&self.host, &format!("ip route replace blackhole {old}"))?;
            run_on_host(
                &self.host,
                &format!("ip route replace {new} dev {HOST_DEVICE}"),
            )?;
            self.dhcp = Dnsmasq::new(dhcp_options(new, &self.lease_file), self.dhcp.log.clone());
        }
        Ok(())
    }
}

/// The address with this host `number` on the network between the providers.
pub(super) const fn internet_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, 200, number)
}

/// Gives a provider's `host` its IPv6 addresses, and routes the site's static prefixes through it.
fn add_static_ipv6(host: &Host, internet: &Host) -> Result<()> {
    for address in ["2001:db8:2::10", "fe80::1"] {
        host.add_address(HOST_DEVICE, format!("{address}/64"))?;
    }
    run_on_host(host, "ip address add 2001:db8:999::2/64 dev eth1")?;
    run_on_host(host, "ip route add 2001:db8::/40 via 2001:db8:2::1")?;
    run_on_host(internet, "ip route add 2001:db8::/40 via 2001:db8:999::2")?;
    Ok(())
}

/// The dnsmasq options for leasing `public` for two minutes, its shortest lease time. Option 58 requests a renewal
/// every 10 s.
fn dhcp_options(public: Ipv4Addr, lease_file: &Path) -> String {
    format!(
        "--port=0 --no-ping --dhcp-authoritative --dhcp-range={public},{public},2m --dhcp-option=6,{INTERNET_HOST} \
         --dhcp-option=58,10 --dhcp-leasefile={}",
        lease_file.display()
    )
}

/// A dnsmasq process that can be stopped and started: a provider's DHCP server, or the upstream resolver.
pub(crate) struct Dnsmasq {
    options: String,
    log: PathBuf,
    process: Option<Process>,
}

impl Dnsmasq {
    pub(crate) fn new(options: String, log: PathBuf) -> Self {
        Self {
            options,
            log,
            process: None,
        }
    }

    pub(crate) fn set_running(&mut self, host: &Host, runs: bool) -> Result<()> {
        if !runs {
            self.process = None;
        } else if self.process.is_none() {
            let mut command = Command::new(packages::find_program("dnsmasq")?);
            // With `--no-daemon`, one idle TCP connection, such as that of a failed node, would block all queries.
            command.args([
                "--keep-in-foreground",
                "--pid-file=",
                "--user=root",
                "--group=",
            ]);
            command
                .args("--conf-file=/dev/null --log-facility=- --no-resolv --no-hosts".split(' '));
            command.args(self.options.split(' '));
            self.process = Some(Process::start(host, "dnsmasq", command, &self.log)?);
        }
        Ok(())
    }
}

/// Creates a separate trunk bridge for each node, and connects the two with one veth pair per VLAN.
///
/// The switch then learns MAC addresses per VLAN. A single Linux bridge has one forwarding table, so a gratuitous ARP
/// on one VLAN would move the MAC address on all of them.
fn build_trunks(switch: &Switch, vlans: &[u16]) -> Result<Vec<VlanTrunk>> {
    if vlans.is_empty() {
        return Ok(Vec::new());
    }
    let ip_link = |words: String| run_on_host(switch.host(), &format!("ip link {words}"));
    for vlan in vlans {
        ip_link(format!(
            "add name join-a{vlan} type veth peer name join-b{vlan}"
        ))?;
    }
    let mut trunks = Vec::new();
    for node in Side::BOTH.map(Side::name) {
        let bridge = trunk_bridge(node);
        switch.add_bridge(&bridge)?;
        ip_link(format!("set {bridge} type bridge ageing_time 0"))?;
        let trunk = VlanTrunk::new(switch, &bridge, vlans)?;
        for vlan in vlans {
            ip_link(format!(
                "set join-{node}{vlan} master {} up",
                trunk.access_bridge_name(*vlan)
            ))?;
        }
        trunks.push(trunk);
    }
    Ok(trunks)
}

fn trunk_bridge(node: &str) -> String {
    format!("trunk-{node}")
}

/// The name of the switch bridge to which `device` of the cluster member `member` is connected.
pub(super) fn bridge_name(layout: SiteLayout, member: &str, device: &str) -> String {
    if device == LAN_DEVICE && layout.lans().iter().any(|it| it.vlan.is_some()) {
        trunk_bridge(member)
    } else {
        device.to_owned()
    }
}

/// The name of the switch port to which `device` of `host` is connected.
pub(super) fn switch_port_name(host: &str, device: &str) -> String {
    format!("{host}-{device}")
}

/// A host whose device [`HOST_DEVICE`] is on `segment`.
pub(crate) fn host_on(name: &str, segment: &str) -> HostSpec {
    let mut host = HostSpec::new(name).with_offloads();
    // TCP's backoff would otherwise add to each outage. The setting needs Linux 6.15.
    if Path::new("/proc/sys/net/ipv4/tcp_rto_max_ms").exists() {
        host = host
            .sysctl("ipv4.tcp_rto_max_ms", "1000")
            .sysctl("ipv4.tcp_retries2", "255");
    }
    host.port(segment, HOST_DEVICE)
}
