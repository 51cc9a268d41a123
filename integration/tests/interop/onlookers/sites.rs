//! The pairs in whose LAN a script runs. Such a script enables the API itself.

use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use integration::{Pair, packages, router_running};
use lab::cluster::Member;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};

use super::tandem_binary_path;

const SETUP_ARGUMENTS: &str = "setup --output - --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 \
    --wan-address 203.0.113.1/24 --gateway 203.0.113.10 --dhcp-range 192.0.2.110-192.0.2.199 --dns 203.0.113.10";
const IMPORT_ARGUMENTS: &str = concat!(
    "import opnsense ",
    env!("CARGO_MANIFEST_DIR"),
    "/../integration/onlookers/opnsense.xml"
);
/// The end of the question that each placeholder of the import asks, and its answer.
const IMPORT_ANSWERS: [(&str, &str); 4] = [
    ("igc0", "wan0"),
    ("igc1", "lan0"),
    ("node a in 192.0.2.0/24", "192.0.2.2"),
    ("node b in 192.0.2.0/24", "192.0.2.3"),
];

/// Splits `SCRIPT` or `SCRIPT SITE`.
pub(super) fn script_and_site(name: &str) -> (&str, Option<&str>) {
    let usual = ["page_tasks", "page_screens", "page_scale"]
        .contains(&name)
        .then_some("setup");
    name.split_once(' ')
        .map_or((name, usual), |(script, site)| (script, Some(site)))
}

fn output_of(arguments: &str) -> Result<String> {
    let output = Command::new(tandem_binary_path())
        .args(arguments.split_whitespace())
        .output()?;
    ensure!(
        !output.stdout.is_empty(),
        "tandem {arguments} failed: {output:?}"
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn configuration(site: &str) -> Result<String> {
    let answer = |line: &str| {
        let found = IMPORT_ANSWERS
            .iter()
            .find(|it| line.trim_end_matches('"').ends_with(it.0));
        line.split_once("\"SUPPLY").zip(found).map_or_else(
            || format!("{line}\n"),
            |((leaf, _), it)| format!("{leaf}{}\n", it.1),
        )
    };
    Ok(match site {
        "imported" => output_of(IMPORT_ARGUMENTS)?.lines().map(answer).collect(),
        // The lab's client sends no tags.
        "office" => {
            include_str!("../../../../proto/config/examples/office.conf").replace("vlan 10\n", "\n")
        }
        _ => output_of(SETUP_ARGUMENTS)?,
    })
}

/// Starts the pair of `site`, and its providers' dnsmasq.
pub(super) fn start(sandbox: &Sandbox, site: &str) -> Result<(Pair, impl Sized + use<>)> {
    packages::check_installed(&[("certutil", "libnss3-tools"), ("zbarimg", "zbar-tools")])?;
    let router = router_running(&tandem_binary_path()).config(&configuration(site)?);
    let mut pair = Pair::build(sandbox, router.quorum(QuorumMode::Freeze))?;
    let mut dnsmasq = Command::new("dnsmasq");
    dnsmasq
        .args("--no-daemon --conf-file= --no-resolv --no-hosts --local=/#/".split(' '))
        .stderr(Stdio::null());
    if site == "office" {
        let (switch, server) = (&pair.network.switch, &pair.network.server);
        switch.add_bridge("cable")?;
        for host in Side::BOTH
            .map(|it| pair.host(Member::Node(it)))
            .into_iter()
            .chain([server])
        {
            switch.connect(host, PortConfig::new("cable", "wan1"))?;
        }
        for (device, address) in [
            ("wan0", "203.0.113.2/32"),
            ("wan0", "198.18.200.1/32"),
            ("wan1", "198.18.50.1/24"),
        ] {
            server.add_address(device, address)?;
        }
        dnsmasq.args("--no-ping --leasefile-ro --dhcp-range=198.18.50.9,198.18.50.20".split(' '));
    }
    let provider = pair.network.server.spawn(dnsmasq)?;
    pair.node(Side::A).init_cluster()?;
    pair.start(Member::Node(Side::A))?;
    pair.wait_until_active(Side::A)?;
    pair.join_second_node()?;
    Ok((pair, provider))
}
