//! `tandem doctor` with planted faults. Scripts stand in for hardware and for system services.

use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(commands_suggested_by_doctor_repair_device_faults),
    case!(doctor_warns_of_kernel_ip_on_ports_until_the_sysctl_file_is_applied),
    case!(each_host_fault_is_reported_with_a_fix),
    case!(a_running_pair_reports_a_blocked_virtual_mac),
    case!(a_running_pair_reports_a_filter_of_source_addresses).mark_as_slow(),
];

/// Shell code run before each fault script in a new mount namespace. It hides the machine's own services and network
/// configuration.
const HIDE_HOST_SERVICES_SCRIPT: &str = r#"
for directory in /run /etc/network /boot; do
    if [ -d $directory ]; then mount -n -t tmpfs none $directory; fi
done
PATH=/run:$PATH:/usr/sbin:/sbin
mock() { printf '#!/bin/sh\n%s\n' "$2" >"/run/$1"; chmod +x "/run/$1"; }
cover() { cat >/run/cover; mount -n --bind /run/cover "$1"; }
configure() { (cat site.conf; for line; do echo "config authority router pair $line"; done) | cover site.conf; }
mock timedatectl 'echo yes'
mock nmcli 'exit 8'
"#;

/// Host faults, each as the script that injects it and the start of the expected `tandem doctor` finding.
const FAULT_SCRIPTS_AND_FINDINGS: &[(&str, &str)] = &[
    ("echo 5.15.0-9 | cover /proc/sys/kernel/osrelease", "error kernel Linux 5.15"),
    ("wrapper='setpriv --bounding-set -net_raw --inh-caps -net_raw'", "error privileges this user lacks CAP_NET_RAW"),
    ("echo nonsense | cover node.toml", "error configuration node.toml is not valid"),
    ("echo nonsense | cover site.conf", "error configuration /"),
    ("options='--device eth9'", "error devices there is no device eth9"),
    ("sed s/198.18.1.1:/198.18.9.1:/ node.toml | cover node.toml", "error devices no device has 198.18.9.1"),
    ("mock timedatectl 'echo no'", "warning clocks the system clock is not synchronized"),
    ("mock ethtool 'echo driver: vmxnet3'", "warning virtual-mac the hypervisor of lan0"),
    ("mock ethtool 'echo driver: mlx5_core; echo Combined: 0'", "warning drivers lan0 (mlx5_core) has 0 queues"),
    ("mock ethtool 'echo large-receive-offload: on [fixed]'", "warning offloads lan0 always uses LRO"),
    (
        r#"mock ip "case \$1 in -details) echo bond mode balance-alb;; *) exec $(command -v ip) \"\$@\";; esac"; hash -r
         mock ethtool 'echo driver: bonding'"#,
        "warning drivers lan0 is a bond in mode balance-alb",
    ),
    ("mock nmcli 'echo GENERAL.STATE:100'", "warning network-managers NetworkManager"),
    (
        "mkdir -p /run/systemd/netif/links; echo DHCP=yes >/run/a.network
         echo NETWORK_FILE=/run/a.network >/run/systemd/netif/links/$(ip -o link show wan0 | cut -d: -f1)",
        "warning network-managers systemd-networkd assigns addresses to wan0",
    ),
    (
        "mount -n -t tmpfs none /etc; mkdir /etc/network; echo iface lan0 inet dhcp >/etc/network/interfaces",
        "warning network-managers ifupdown assigns addresses to lan0",
    ),
    (r#"mock dhclient 'shift; "$@"; exit'; wrapper='dhclient wan0'"#, "warning network-managers dhclient is running on wan0"),
    (r#"mock keepalived '"$@"; exit'; wrapper=keepalived"#, "warning network-managers keepalived"),
    (
        "mock zebra 'echo zebra version 11.0'; mount -n --bind /run/zebra /usr/lib/frr/zebra
         configure 'routing default-instance '{'router-id 203.0.113.1','routing-protocol bgp '{'local-as 64500','neighbor 203.0.113.10 neighbor-as 64510'}}",
        "error frr BGP or OSPF is configured, but there is no supported version (found 11.0",
    ),
];

/// Runs `script` and then `tandem doctor` on node a. Returns the exit status and the output.
fn run_doctor(pair: &Pair, script: &str, options: &str) -> Result<(Option<i32>, String)> {
    let member = Member::Node(Side::A);
    let script = format!(
        "{HIDE_HOST_SERVICES_SCRIPT}{script}\n$wrapper \"$0\" doctor --config node.toml $options {options}"
    );
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "bash", "-ec", &script, TANDEM_BINARY])
        .current_dir(pair.member_dir(member))
        .stdout(Stdio::piped());
    let output = pair.host(member).spawn(command)?.wait_with_output()?;
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}

/// Runs `script` and then `tandem doctor --json` on node a. Returns the report after checking the exit status against
/// it.
fn doctor_report(pair: &Pair, script: &str) -> Result<Value> {
    let (status, output) = run_doctor(pair, script, "--json")?;
    let report = serde_json::from_str(&output)?;
    ensure!(
        status == Some(suggested_fix(&report, "error").is_ok().into()),
        "{status:?}: {output}"
    );
    Ok(report)
}

/// The suggested fix of the finding in a `tandem doctor` report whose status, check and text begin with `start`.
fn suggested_fix(report: &Value, start: &str) -> Result<String> {
    let mut findings = array_field(report, "findings").iter();
    let finding = findings.find(|it| {
        ["status", "check", "found"]
            .map(|key| string_field(it, key))
            .join(" ")
            .starts_with(start)
    });
    finding
        .map(|it| string_field(it, "fix"))
        .ok_or_else(|| anyhow::anyhow!("no '{start}' in {report}"))
}

fn commands_suggested_by_doctor_repair_device_faults(sandbox: &Sandbox) -> Result<()> {
    let pair = Pair::build(sandbox, router())?;
    for (fault, finding) in [
        ("ip link set lan0 down", "error devices lan0 is down"),
        (
            "ip address add 192.0.2.1/24 dev ha0",
            "error devices the kernel has the router's address",
        ),
        (
            "ip link set wan0 mtu 1400",
            "warning devices wan0 has MTU 1400",
        ),
        (
            "ethtool -K lan0 tx off",
            "warning offloads lan0 has checksum offload off",
        ),
    ] {
        let command = suggested_fix(&doctor_report(&pair, &format!("{fault} >&2"))?, finding)?;
        let (status, text) = run_doctor(&pair, "", "--strict")?;
        ensure!(
            status == Some(1) && text.contains(&format!("fix: {command}\n")),
            "{text}"
        );
        let repaired = doctor_report(&pair, &format!("{command} >&2"))?;
        ensure!(suggested_fix(&repaired, finding).is_err(), "{repaired}");
    }
    Ok(())
}

fn doctor_warns_of_kernel_ip_on_ports_until_the_sysctl_file_is_applied(
    sandbox: &Sandbox,
) -> Result<()> {
    const KERNEL_IP_ENABLED_FINDING: &str = "warning closed-ports lan0 is open";
    const KERNEL_IP_AT_BOOT_FINDING: &str = "warning closed-ports open from boot";
    let mut pair = Pair::build(sandbox, router())?;
    let before = doctor_report(&pair, "")?;
    suggested_fix(&before, KERNEL_IP_ENABLED_FINDING)?;
    ensure!(suggested_fix(&before, KERNEL_IP_AT_BOOT_FINDING)?.starts_with("start the node"));

    pair.start_and_wait()?;
    pair.terminate(Member::Node(Side::A))?;
    let rebooted = doctor_report(&pair, "sysctl -qw net.ipv6.conf.lan0.disable_ipv6=0")?;
    suggested_fix(&rebooted, KERNEL_IP_ENABLED_FINDING)?;
    let link = suggested_fix(&rebooted, KERNEL_IP_AT_BOOT_FINDING)?
        .replace("/etc/sysctl.d", "/run/sysctl.d");
    let boot = format!("mkdir /run/sysctl.d; {link}; sysctl -qp /run/sysctl.d/99-tandem.conf");
    suggested_fix(&doctor_report(&pair, &boot)?, "ok closed-ports").map(drop)
}

fn each_host_fault_is_reported_with_a_fix(sandbox: &Sandbox) -> Result<()> {
    let pair = Pair::build(sandbox, router())?;
    let healthy = doctor_report(&pair, "")?;
    ensure!(suggested_fix(&healthy, "error").is_err(), "{healthy}");
    suggested_fix(&healthy, "skipped virtual-mac")?;
    for (fault, finding) in FAULT_SCRIPTS_AND_FINDINGS {
        ensure!(suggested_fix(&healthy, finding).is_err(), "{healthy}");
        ensure!(
            !suggested_fix(&doctor_report(&pair, fault)?, finding)?.is_empty(),
            "{finding}"
        );
    }
    Ok(())
}

fn a_running_pair_reports_a_blocked_virtual_mac(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    let expect = |finding| {
        wait::until(finding, || {
            suggested_fix(&doctor_report(&pair, "")?, finding).map(Some)
        })
    };
    expect("ok virtual-mac")?;
    expect("ok node")?;
    println!("{}", run_doctor(&pair, "", "")?.1);

    // A static entry makes the LAN switch keep the frames for the virtual MAC address.
    let mut block = Command::new(integration::packages::find_program("bridge")?);
    block.args([
        "fdb",
        "replace",
        "00:00:5e:00:01:0a",
        "dev",
        pair.network.node(Side::A).lan.name(),
        "master",
        "permanent",
    ]);
    ensure!(pair.network.switch.host().spawn(block)?.wait()?.success());
    ensure!(!expect("error virtual-mac")?.is_empty());
    Ok(())
}

fn a_running_pair_reports_a_filter_of_source_addresses(sandbox: &Sandbox) -> Result<()> {
    let (pair, _) = Pair::launch(sandbox, router())?;
    let rules = "nft add table bridge host; add chain bridge host in { type filter hook prerouting priority 0; }; \
                 add rule bridge host in ether saddr 00:00:5e:00:01:14 drop";
    crate::gateway::run_on_host(pair.network.switch.host(), rules)?;
    let fix = wait::until("the finding", || {
        suggested_fix(&doctor_report(&pair, "")?, "error virtual-mac").map(Some)
    })?;
    ensure!(fix.contains("macfilter"), "{fix}");
    Ok(())
}
