//! Plants the mistakes that troubleshooting.md lists.

use std::process::Stdio;

use anyhow::{Result, ensure};
use integration::sockets::connect_udp;
use integration::wait;
use lab::cluster::Member;
use lab::host::Host;
use lab::sandbox::Sandbox;

use super::rig::Rig;
use crate::gateway::run_on_host;

/// The shell lines of each mistake, the kind of its finding, and a part of the text.
const MISTAKES: [(&[&str], &str, &str); 6] = [
    (
        &["set network-interface guest vlan 31"],
        "wrong-vlan",
        "VLAN tag 30 on lan0, but guest expects VLAN tag 31",
    ),
    (
        &["set service-route web nat-target 192.0.2.81"],
        "nat-target-down",
        "192.0.2.81 of service-route web does not answer on lan",
    ),
    (
        &["set service-route web nat-target 198.18.99.80"],
        "nat-target-down",
        "198.18.99.80 of service-route web",
    ),
    (
        &["set network-interface wan address 203.0.113.1 gateway 203.0.113.253"],
        "gateway-down",
        "gateway 203.0.113.253",
    ),
    (
        &["delete network-interface wan address 203.0.113.1 gateway"],
        "no-gateway",
        "wan has no gateway for its address 203.0.113.1",
    ),
    (
        &["delete dns server", "set dns server 198.51.100.54"],
        "dns-no-resolver",
        "198.51.100.54",
    ),
];

pub(super) fn show_faults_and_doctor_name_each_planted_fault(sandbox: &Sandbox) -> Result<()> {
    let rig = Rig::start(sandbox)?;
    run_on_host(&rig.guest, "ip address add 198.18.30.10/24 dev lan0")?;
    run_on_host(&rig.guest, "ip route add default via 198.18.30.1")?;
    rig.shell(&[
        "set device-interface lan network-interface guest vlan 40 address 198.18.40.1/24",
        "set service web interface-address wan scope public transport tcp port-range 443",
        "set service-route web service-name web nat-target 192.0.2.100",
        "commit",
    ])?;
    // The trunk carries another network's VLAN, which is no fault.
    wait::until("the foreign VLAN", || {
        send_datagram(&rig.guest)?;
        rig.expect("show drops", &["Unknown VLANs", "198.18.30.10"])
            .map(Some)
    })?;
    wait_for_finding(&rig, &["No fault was found"])?;
    rig.shell(&[
        "set network-interface guest vlan 30 address 198.18.30.1/24",
        "commit",
    ])?;

    for (lines, kind, text) in MISTAKES {
        rig.shell(&[lines, &["commit"]].concat())?;
        wait_for_finding(&rig, &[&format!(" 1. {kind}"), text])?;
        let report = run_doctor(&rig)?;
        ensure!(report.contains(text), "{report}");
        if kind == "no-gateway" {
            rig.expect("trace 192.0.2.100 198.51.100.7", &[text])?;
            wait::until("the verdict", || {
                rig.expect("show ha", &["degraded", text]).map(Some)
            })?;
        }
        rig.shell(&["rollback 1"])?;
        wait_for_finding(&rig, &["No fault was found"])?;
    }
    Ok(())
}

fn send_datagram(host: &Host) -> Result<()> {
    connect_udp(host, "198.51.100.7:9".parse()?)?.send(b"x")?;
    Ok(())
}

/// Waits until `show faults` on the standby prints `words`, while hosts try to reach the Internet.
fn wait_for_finding(rig: &Rig, words: &[&str]) -> Result<()> {
    wait::until(&format!("{words:?}"), || {
        send_datagram(&rig.guest)?;
        send_datagram(&rig.pair.network.client)?;
        let output = rig
            .pair
            .run_cli(rig.pair.active.other(), &["show", "faults"])?;
        output.expect_exit(0, words)?;
        println!("{}", output.text);
        Ok(Some(()))
    })
}

fn run_doctor(rig: &Rig) -> Result<String> {
    let member = Member::Node(rig.pair.active);
    let mut command = rig.pair.cli_command(&["doctor", "--config", "node.toml"]);
    command
        .current_dir(rig.pair.member_dir(member))
        .stdout(Stdio::piped());
    let output = rig.pair.host(member).spawn(command)?.wait_with_output()?;
    Ok(String::from_utf8(output.stdout)?)
}
