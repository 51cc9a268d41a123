//! The network around the nodes. Hosts keep the kernel's offloads, and have GRO on.
//!
//! ```text
//! hosts of each LAN ── lan0 ──┬─ a ─┬── wan0 ── provider ──┬── Internet
//!           witness ── ha0 ───┴─ b ─┴── wan1 ── provider ──┘
//! ```

use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result};
use integration::packages;
use lab::Trunk;
use lab::host::{Change, Host, UnknownUnicast, VethEnd};
use lab::link::Switch;
use lab::process::Process;
use lab::topology::Side;
use types::MacAddr;

use super::block_list;
use super::layout::{FAR, FAR6, LAN, Lan, Layout, Uplink, WAN};
use crate::gateway::run;

/// The device by which a LAN host or a provider faces the nodes.
pub(super) const DEVICE: &str = "eth0";
/// The host number of each LAN's desk.
pub(super) const DESK: u8 = 80;
const BACKBONE: &str = "backbone";

pub(super) struct Topology {
    pub(super) layout: Layout,
    pub(super) directory: PathBuf,
    pub(super) switch: Switch,
    pub(super) lans: Vec<LanHosts>,
    pub(super) providers: Vec<Provider>,
    pub(super) internet: Host,
    pub(super) resolver: Dnsmasq,
    _block_list: block_list::Server,
    _trunks: Vec<Trunk>,
}

pub(super) struct LanHosts {
    pub(super) lan: Lan,
    /// Has a static IPv4 address, and configures IPv6 from router advertisements.
    pub(super) desk: Host,
    /// Keeps one DHCP lease.
    pub(super) resident: Arc<Host>,
    /// Asks for each DHCP lease with a new MAC address.
    pub(super) visitor: Arc<Host>,
}

pub(super) struct Provider {
    pub(super) uplink: Uplink,
    pub(super) host: Host,
    pub(super) dhcp: Dnsmasq,
    pub(super) lease_file: PathBuf,
    public: Ipv4Addr,
}

impl Topology {
    pub(super) fn build(layout: Layout, directory: &Path) -> Result<Self> {
        let switch = Switch::new("switch")?;
        for bridge in layout.devices().into_iter().chain([BACKBONE]) {
            switch.bridge(bridge)?;
        }
        let vlans: Vec<_> = layout.lans().iter().filter_map(|it| it.vlan).collect();
        let trunks = build_trunks(&switch, &vlans)?;
        let internet = new_host(&switch, "inet", BACKBONE)?;
        run(&internet, &format!("ip address add {FAR}/24 dev {DEVICE}"))?;
        run(&internet, &format!("ip address add {FAR6}/64 dev {DEVICE}"))?;
        let lans = layout
            .lans()
            .into_iter()
            .map(|lan| LanHosts::build(&switch, trunks.first(), lan));
        let providers = layout
            .uplinks()
            .into_iter()
            .zip(2..)
            .map(|(uplink, number)| Provider::build(&switch, &internet, uplink, number, directory));
        Ok(Self {
            layout,
            directory: directory.to_owned(),
            lans: lans.collect::<Result<_>>()?,
            providers: providers.collect::<Result<_>>()?,
            // Like a public resolver, it answers every query: other names do not exist.
            resolver: Dnsmasq::new(
                format!("--address=/example/{FAR} --address=/#/"),
                directory.join("resolver.out"),
            ),
            _block_list: block_list::Server::start(&internet)?,
            switch,
            internet,
            _trunks: trunks,
        })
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
        run(self.switch.host(), &format!("nft {}", lines.join("; "))).map(drop)
    }
}

impl LanHosts {
    fn build(switch: &Switch, trunk: Option<&Trunk>, lan: Lan) -> Result<Self> {
        let bridge = trunk
            .zip(lan.vlan)
            .map_or(LAN.to_owned(), |(trunk, vlan)| trunk.access_bridge(vlan));
        let host = |kind| new_host(switch, &format!("{kind}{}", lan.vlan.unwrap_or(0)), &bridge);
        let desk = host("desk")?;
        desk.set_sysctl(&format!("ipv6.conf.{DEVICE}.accept_ra"), "1")?;
        run(
            &desk,
            &format!("ip address add {}/24 dev {DEVICE}", lan.address(DESK)),
        )?;
        run(
            &desk,
            &format!("ip route add default via {}", lan.address(1)),
        )?;
        Ok(Self {
            lan,
            desk,
            resident: Arc::new(host("resident")?),
            visitor: Arc::new(host("visitor")?),
        })
    }
}

impl Provider {
    /// `number` is the provider's host number on the backbone.
    fn build(
        switch: &Switch,
        internet: &Host,
        uplink: Uplink,
        number: u8,
        directory: &Path,
    ) -> Result<Self> {
        let host = new_host(switch, uplink.device, uplink.device)?;
        let port = plug(switch, &host, "eth1", BACKBONE, None)?;
        switch.host().apply(&[Change::Up(&port)])?;
        host.enable_forwarding()?;
        let [subnet, public, gateway] = [0, 1, 2].map(|it| uplink.address(it));
        run(&host, &format!("ip address add {gateway}/24 dev {DEVICE}"))?;
        run(
            &host,
            &format!("ip address add 198.18.200.{number}/24 dev eth1"),
        )?;
        run(&host, &format!("ip route add default via {FAR}"))?;
        run(
            internet,
            &format!("ip route add {subnet}/24 via 198.18.200.{number}"),
        )?;
        if uplink.device == WAN {
            run(
                &host,
                &format!("ip address add 2001:db8:2::10/64 dev {DEVICE}"),
            )?;
            run(&host, "ip address add 2001:db8:999::2/64 dev eth1")?;
            run(&host, "ip route add 2001:db8::/40 via 2001:db8:2::1")?;
            run(internet, "ip route add 2001:db8::/40 via 2001:db8:999::2")?;
        }
        let lease_file = directory.join(format!("{}.leases", uplink.name));
        Ok(Self {
            uplink,
            host,
            dhcp: Dnsmasq::new(
                dhcp_options(public, &lease_file),
                lease_file.with_extension("out"),
            ),
            lease_file,
            public,
        })
    }

    /// Leases the address with this host number. A change stops the DHCP server and the traffic to the old address.
    pub(super) fn assign(&mut self, number: u8) -> Result<()> {
        let new = self.uplink.address(number);
        let old = std::mem::replace(&mut self.public, new);
        if old != new {
            run(&self.host, &format!("ip route replace blackhole {old}"))?;
            run(&self.host, &format!("ip route replace {new} dev {DEVICE}"))?;
            self.dhcp = Dnsmasq::new(dhcp_options(new, &self.lease_file), self.dhcp.log.clone());
        }
        Ok(())
    }
}

/// Two minutes is dnsmasq's shortest lease. Option 58 asks for a renewal every 10 s.
fn dhcp_options(public: Ipv4Addr, lease_file: &Path) -> String {
    format!(
        "--port=0 --no-ping --dhcp-authoritative --dhcp-range={public},{public},2m --dhcp-option=6,{FAR} \
         --dhcp-option=58,10 --dhcp-leasefile={}",
        lease_file.display()
    )
}

/// A provider's DHCP server, or the upstream resolver.
pub(super) struct Dnsmasq {
    options: String,
    log: PathBuf,
    process: Option<Process>,
}

impl Dnsmasq {
    fn new(options: String, log: PathBuf) -> Self {
        Self {
            options,
            log,
            process: None,
        }
    }

    pub(super) fn set_running(&mut self, host: &Host, runs: bool) -> Result<()> {
        if !runs {
            self.process = None;
        } else if self.process.is_none() {
            let mut command = Command::new(packages::program("dnsmasq")?);
            command.args(
                "--no-daemon --conf-file=/dev/null --log-facility=- --no-resolv --no-hosts"
                    .split(' '),
            );
            command.args(self.options.split(' '));
            self.process = Some(Process::start(host, "dnsmasq", command, &self.log)?);
        }
        Ok(())
    }
}

/// Gives each node a trunk of its own, and joins the two VLAN by VLAN.
///
/// The switch then learns addresses per VLAN. A single Linux bridge has one table, so an announcement on one VLAN would move all.
fn build_trunks(switch: &Switch, vlans: &[u16]) -> Result<Vec<Trunk>> {
    if vlans.is_empty() {
        return Ok(Vec::new());
    }
    let ip_link = |words: String| run(switch.host(), &format!("ip link {words}"));
    for vlan in vlans {
        ip_link(format!(
            "add name join-a{vlan} type veth peer name join-b{vlan}"
        ))?;
    }
    let mut trunks = Vec::new();
    for node in Side::BOTH.map(Side::name) {
        let bridge = trunk_bridge(node);
        switch.bridge(&bridge)?;
        ip_link(format!("set {bridge} type bridge ageing_time 0"))?;
        let trunk = Trunk::new(switch, &bridge, vlans)?;
        for vlan in vlans {
            ip_link(format!(
                "set join-{node}{vlan} master {} up",
                trunk.access_bridge(*vlan)
            ))?;
        }
        trunks.push(trunk);
    }
    Ok(trunks)
}

fn trunk_bridge(node: &str) -> String {
    format!("trunk-{node}")
}

/// The bridge of a member's device.
pub(super) fn bridge(layout: Layout, member: &str, device: &str) -> String {
    if device == LAN && layout.lans().iter().any(|it| it.vlan.is_some()) {
        trunk_bridge(member)
    } else {
        device.to_owned()
    }
}

/// The switch port of a host's device.
pub(super) fn port(host: &str, device: &str) -> String {
    format!("{host}-{device}")
}

/// Connects `device` to `bridge`. Returns the switch port, which is still down.
pub(super) fn plug(
    switch: &Switch,
    host: &Host,
    device: &str,
    bridge: &str,
    mac: Option<MacAddr>,
) -> Result<String> {
    /// The kernel delays carrier changes if both ends of a veth have the same index.
    static INDEX: AtomicU32 = AtomicU32::new(10_000);
    let port = port(host.name(), device);
    let index = Some(INDEX.fetch_add(1, Ordering::Relaxed));
    switch.host().apply(&[
        Change::Veth {
            local: VethEnd {
                device: &port,
                index,
                mac: None,
            },
            peer: VethEnd {
                device,
                index: None,
                mac,
            },
            namespace: host.netns().as_fd(),
        },
        Change::Join {
            device: &port,
            bridge,
            unknown_unicast: UnknownUnicast::Flood,
        },
    ])?;
    host.enable_gro(device)?;
    host.apply(&[Change::Up(device)])?;
    Ok(port)
}

fn new_host(switch: &Switch, name: &str, bridge: &str) -> Result<Host> {
    let host = Host::new(name)?;
    // TCP's backoff would otherwise add to each outage. The setting needs Linux 6.15.
    if host.set_sysctl("ipv4.tcp_rto_max_ms", "1000").is_ok() {
        host.set_sysctl("ipv4.tcp_retries2", "255")?;
    }
    let port = plug(switch, &host, DEVICE, bridge, None)?;
    switch.host().apply(&[Change::Up(&port)])?;
    Ok(host)
}
