//! The server with dhclient, dhcpcd and udhcpc: names, network boot, address conflicts and clearing a lease.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, packages, wait};
use lab::host::Host;
use lab::link::LinkFault;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::Side;
use lab::topology::pair_witness::LAN_GATEWAY;
use serde_json::Value;
use types::stat::{Metric, MetricFamily};

use super::programs::{start_dnsmasq, wait_for_dns_answer};
use super::server::{
    DNS_FORWARDER_CONFIG, LEASE_REPLICATED_JSON, POOL_CONFIG, STATIC_UPLINK_CONFIG,
};
use super::{add_dhcp_client, base_config_with_lines, prepare_pair, start_pair};
use crate::gateway::run_on_host;

/// The hook script that udhcpc and dhcpcd run instead of the system's. It sets the leased address, and writes the
/// variables of the latest lease to its own path with `.lease` appended.
const DHCP_CLIENT_HOOK_SCRIPT: &str = r#"#!/bin/sh
case "${reason:-$1}" in
bound | renew) ip address replace "$ip/$mask" dev "$interface" ;;
BOUND | RENEW | REBIND | REBOOT) ip=$new_ip_address router=$new_routers ;;
*) exit 0 ;;
esac
export ip router
env >"$0.new"
mv "$0.new" "$0.lease"
"#;

/// A shell command that starts dhcpcd with private state directories. It hides `/etc/passwd`, so that dhcpcd finds no
/// user for privilege separation and runs as one process, which the test can stop.
const DHCPCD_START_COMMAND: &str = "mount -t tmpfs none /run && mount -t tmpfs none /var/lib/dhcpcd \
    && mount --bind /dev/null /etc/passwd && exec \"$@\"";
const DHCPCD_CONF: &str = "ipv4only\nnodelay\nnodev\nnoarp\nnoipv4ll\nclientid\n\
    option routers, domain_name\nhostname second\nfqdn both\n";

const NETWORK_BOOT_CONFIG: &str = "\
SERVER next-server 192.0.2.69
SERVER boot-client bios boot-file pxelinux.0
SERVER boot-client uefi-x64 boot-file grubx64.efi
SERVER static-assignment 192.0.2.77 host-name printer
";

/// A host on the LAN that runs udhcpc or dhcpcd.
struct LanHost {
    host: Host,
    script: PathBuf,
    process: Option<Process>,
}

impl LanHost {
    fn new(pair: &Pair, name: &str) -> Result<Self> {
        let host = pair.add_host(&HostSpec::new(name).port("lan", "lan0"))?;
        let script = pair.directory().join(format!("script-{name}"));
        fs::write(&script, DHCP_CLIENT_HOOK_SCRIPT)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(Self {
            host,
            script,
            process: None,
        })
    }

    /// Replaces the running client by udhcpc with `options`, and returns the address that it obtains.
    fn run_udhcpc(&mut self, options: &str) -> Result<String> {
        let mut command = Command::new(packages::find_program("busybox")?);
        command.args(["udhcpc", "-f", "-t", "0", "-T", "1", "-i", "lan0", "-s"]);
        command.arg(&self.script).args(options.split_whitespace());
        self.run(command)
    }

    fn run_dhcpcd(&mut self) -> Result<String> {
        let conf = self.script.with_extension("conf");
        fs::write(&conf, DHCPCD_CONF)?;
        let mut command = Command::new(packages::find_program("unshare")?);
        command.args(["--mount", "sh", "-c", DHCPCD_START_COMMAND, "sh"]);
        command.arg(packages::find_program("dhcpcd")?);
        command.args(["--nobackground", "--config"]).arg(conf);
        command.arg("--script").arg(&self.script).arg("lan0");
        self.run(command)
    }

    fn run(&mut self, command: Command) -> Result<String> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
        }
        self.forget_lease();
        let log = self.script.with_extension("log");
        self.process = Some(Process::start(&self.host, "client", command, &log)?);
        self.wait_for_lease_variable("ip")
    }

    /// Makes [`LanHost::wait_for_lease_variable`] wait for the next DHCPACK.
    fn forget_lease(&self) {
        let _may_be_absent = fs::remove_file(self.script.with_extension("lease"));
    }

    /// Waits for a lease, and returns its script variable `name`.
    fn wait_for_lease_variable(&self, name: &str) -> Result<String> {
        let log = || self.process.as_ref().map(|it| it.log_tail(8));
        let text = wait::until("a lease", || {
            let text = fs::read_to_string(self.script.with_extension("lease"));
            text.map(Some).with_context(|| log().unwrap_or_default())
        })?;
        let mut lines = text.lines();
        let value = lines.find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        Ok(value
            .with_context(|| format!("no {name} in {text}"))?
            .to_owned())
    }
}

fn wait_until_hostname_resolves(pair: &Pair, label: &str, address: &str) -> Result<()> {
    let name = format!("{label}.office.example");
    wait_for_dns_answer(&pair.network.client, LAN_GATEWAY, &name, address)
}

pub(super) fn dhclient_dhcpcd_and_udhcpc_keep_their_leases_and_names_in_a_failover(
    sandbox: &Sandbox,
) -> Result<()> {
    let lease_time = "SERVER max-lease-time 20";
    let lines = [
        STATIC_UPLINK_CONFIG,
        POOL_CONFIG,
        DNS_FORWARDER_CONFIG,
        lease_time,
    ];
    let mut pair = prepare_pair(sandbox, &lines.concat(), "")?;
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), "")?;
    let active = pair.start_and_wait()?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    let (dhclient, _host) = add_dhcp_client(&pair, "lan", "first")?;
    let (mut dhcpcd, mut udhcpc) = (LanHost::new(&pair, "h2")?, LanHost::new(&pair, "h3")?);
    let first = dhclient.wait_for_address()?;
    let second = dhcpcd.run_dhcpcd()?;
    let third = udhcpc.run_udhcpc("-x hostname:installer")?;
    wait_until_hostname_resolves(&pair, "installer", &third)?;
    ensure!(udhcpc.run_udhcpc("-F third")? == third);
    let check_names = |pair: &Pair| {
        wait_until_hostname_resolves(pair, "first", &first.to_string())?;
        wait_until_hostname_resolves(pair, "second", &second)?;
        wait_until_hostname_resolves(pair, "third", &third)?;
        wait_until_hostname_resolves(pair, "installer", "")
    };
    check_names(&pair)?;

    pair.power_off(active)?;
    dhcpcd.forget_lease();
    udhcpc.forget_lease();
    ensure!(dhclient.wait_for_renewal()? == first);
    for (client, address) in [(&dhcpcd, &second), (&udhcpc, &third)] {
        ensure!(
            client.wait_for_lease_variable("ip")? == *address
                && client.wait_for_lease_variable("router")? == "192.0.2.1"
        );
    }
    check_names(&pair)?;
    ensure!(udhcpc.run_udhcpc("-x hostname:renamed")? == third);
    wait_until_hostname_resolves(&pair, "renamed", &third)
}

pub(super) fn hosts_boot_from_the_network_and_a_cleared_lease_frees_its_reservation(
    sandbox: &Sandbox,
) -> Result<()> {
    let lines = |mac: &str| {
        let host = format!("SERVER static-assignment 192.0.2.77 link-layer-address {mac}");
        [
            STATIC_UPLINK_CONFIG,
            POOL_CONFIG,
            NETWORK_BOOT_CONFIG,
            &host,
        ]
        .concat()
    };
    let (pair, active) = start_pair(sandbox, &lines("02:00:00:00:00:77"))?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    for last in [10, 11] {
        let line = format!("ip address add 192.0.2.{last}/24 dev lan0");
        run_on_host(&pair.network.client, &line)?;
    }
    let mut host = LanHost::new(&pair, "booting")?;
    for (options, file) in [
        ("-V PXEClient:Arch:00000:UNDI:002001", "pxelinux.0"),
        ("-x 0x5d:0007 -O bootfile", "grubx64.efi"),
    ] {
        let address: Ipv4Addr = host.run_udhcpc(options)?.parse()?;
        ensure!(address.octets()[3] > 11, "{address} is in use");
        ensure!(
            host.wait_for_lease_variable("siaddr")? == "192.0.2.69"
                && host.wait_for_lease_variable("boot_file")? == file
        );
    }
    ensure!(host.wait_for_lease_variable("bootfile")? == "grubx64.efi");

    run_on_host(&host.host, "ip link set lan0 address 02:00:00:00:00:77")?;
    ensure!(
        host.run_udhcpc("")? == "192.0.2.77"
            && host.wait_for_lease_variable("hostname")? == "printer"
    );
    pair.commit(active, &base_config_with_lines(&lines("02:00:00:00:00:78")))?
        .expect_exit(0, &[])?;
    pair.wait_for_same_config()?;
    run_on_host(&host.host, "ip link set lan0 address 02:00:00:00:00:78")?;
    ensure!(host.run_udhcpc("")? != "192.0.2.77");
    for (lease, exit, text) in [
        ("192.0.2.77", 0, "Leases cleared: 1"),
        ("02:00:00:00:00:77", 1, "no lease matches"),
    ] {
        let output = pair.run_cli(active.other(), &["clear", "dhcp-lease", lease])?;
        output.expect_exit(exit, &[text])?;
    }
    ensure!(host.run_udhcpc("")? == "192.0.2.77");
    check_dhcp_metrics(&pair, active)
}

pub(super) fn addresses_are_probed_through_the_peers_link(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox, &[STATIC_UPLINK_CONFIG, POOL_CONFIG].concat())?;
    pair.wait_for_show_text(active, "dhcp", LEASE_REPLICATED_JSON)?;
    for last in 10..=14 {
        let line = format!("ip address add 192.0.2.{last}/24 dev lan0");
        run_on_host(&pair.network.client, &line)?;
    }
    let (network, standby) = (&pair.network, active.other());
    network.cut(standby, &network.node(standby).wan, LinkFault::CarrierLoss)?;
    pair.wait_for_show_text(active, "ha", "wan")?;
    network.cut(active, &network.node(active).lan, LinkFault::CarrierLoss)?;
    pair.wait_for_show_text(active, "interfaces", "by the other node")?;
    let address = LanHost::new(&pair, "new")?.run_udhcpc("")?;
    ensure!(address == "192.0.2.15", "{address} is in use");
    Ok(())
}

/// Checks that `show stats` lists every DHCP server metric, and that the pool, lease, conflict and acknowledgement
/// counts match this test's leases.
fn check_dhcp_metrics(pair: &Pair, side: Side) -> Result<()> {
    wait::until_true("the metrics", || {
        let stats = pair.show_nonempty_array(side, "stats dhcp/server", "stats")?;
        let names = stats.iter().map(|it| string_field(it, "metric"));
        let known = MetricFamily::DhcpServer.metrics().map(Metric::display_name);
        ensure!(names.eq(known), "{stats:?}");
        let value = |name: &str| {
            let stat = stats.iter().find(|it| string_field(it, "metric") == name);
            stat.and_then(|it| it.get("value")).and_then(Value::as_f64)
        };
        let gauges = ["pool-size", "pool-used", "leases"].map(value);
        ensure!(gauges == [6.0, 1.0, 2.0].map(Some), "{stats:?}");
        Ok(value("conflicts") >= Some(1.0) && value("acks") >= Some(5.0))
    })
}
