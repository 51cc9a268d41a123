//! The files of a released pair with certificates and DHCP: `node.toml`, identities, stores, lease files and a backup.
//!
//! Leases and certificates expire, so the nodes open the files at the date of the recording.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use integration::consensus::CliOutput;
use integration::release::SECOND;
use integration::reply::{number, string_field};
use integration::wall_clock::unix_s;
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::TANDEM;
use crate::dhcp::programs::{Dhclient, provider};

pub(crate) const CASES: &[Case] = &[
    Case::new("the_site_of_dae33d6f_starts", |it| {
        open(it, &SECOND.recorded(ARCHIVE))
    }),
    Case::new("the_backup_of_dae33d6f_restores", |it| {
        restore(it, &SECOND.recorded(ARCHIVE))
    }),
    case!(a_new_site_of_dae33d6f_starts_and_restores).slow(),
];

const ARCHIVE: &str = "site-*.tar.gz";

const SETUP: &str = "setup --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address dhcp \
    --dhcp-range 192.0.2.50-192.0.2.59 --output";

/// What the release reported before it stopped.
#[derive(Deserialize, Serialize)]
struct Expected {
    unix_s: i64,
    configuration: String,
    records: Vec<Value>,
    leases: Vec<Lease>,
}

/// The identifying fields of a lease, and its end in Unix milliseconds.
type Lease = ([String; 6], u64);

/// The leases of the server, then that of the WAN client.
fn leases(pair: &Pair, side: Side) -> Result<Vec<Lease>> {
    let rows = [
        pair.list(side, "dhcp", "leases")?,
        pair.list(side, "dhcp", "clients")?,
    ];
    let keys = [
        "interface",
        "address",
        "mac",
        "host_name",
        "gateway",
        "server",
    ];
    let lease = |row| {
        (
            keys.map(|key| string_field(row, key)),
            number(row, "expires_unix_ms"),
        )
    };
    Ok(rows.iter().flatten().map(lease).collect())
}

fn has_leases(pair: &Pair, side: Side, expected: &[Lease]) -> Result<()> {
    wait::until_true("the leases", || {
        let found = leases(pair, side)?;
        let is_same = |(a, b): (&Lease, &Lease)| a.0 == b.0 && a.1.abs_diff(b.1) < 2_000;
        ensure!(
            found.len() == expected.len() && found.iter().zip(expected).all(is_same),
            "{found:?} instead of {expected:?}"
        );
        Ok(true)
    })
}

fn unpack(sandbox: &Sandbox, archive: &Path) -> Result<(Pair, Expected)> {
    let files = PairOptions {
        quorum_mode: QuorumMode::Freeze,
        ..PairOptions::default()
    };
    let pair = Pair::prepare(sandbox, TANDEM, files)?;
    pair.unpack(archive)?;
    let expected = serde_json::from_slice(&fs::read(pair.directory().join("expected.json"))?)?;
    Ok((pair, expected))
}

fn open(sandbox: &Sandbox, archive: &Path) -> Result<()> {
    let (mut pair, expected) = unpack(sandbox, archive)?;
    let offset_s = expected.unix_s - unix_s() + 2;
    // Node b starts alone and no provider runs, so its leases come from its file.
    for side in [Side::B, Side::A] {
        pair.boot_with_offset(Member::Node(side), offset_s)?;
        has_leases(&pair, side, &expected.leases)?;
    }
    pair.wait_until_settled()?;
    pair.kept_its_stores()?;
    pair.has_records(&expected.records)?;
    let active = pair.wait_until_ready()?;
    pair.run_cli(active, &["cluster", "rotate"])?
        .expect_exit(0, &[])
}

fn restore(sandbox: &Sandbox, archive: &Path) -> Result<()> {
    let (mut pair, expected) = unpack(sandbox, archive)?;
    for member in Side::BOTH.map(Member::Node) {
        let home = pair.home(member);
        let keys = || {
            ["ca.pem", "ca-key.pem", "heartbeat.key"]
                .map(|it| fs::read(home.join("identity").join(it)).ok())
        };
        let before = keys();
        fs::remove_dir_all(&home)?;
        let name = member.name();
        run(
            &pair,
            &format!(
                "restore backup --node {name} --directory {name} --data-directory {name}/data"
            ),
        )?;
        ensure!(keys() == before, "the keys differ");
        pair.start(member)?;
    }
    ensure!(pair.wait_for_same_config()? == expected.configuration);
    pair.wait_until_settled().map(drop)
}

fn a_new_site_of_dae33d6f_starts_and_restores(sandbox: &Sandbox) -> Result<()> {
    let archive = SECOND.output(ARCHIVE, sandbox.directory());
    record(sandbox, &SECOND.program()?, &archive)?;
    open(sandbox, &archive)?;
    restore(sandbox, &archive)
}

fn record(sandbox: &Sandbox, program: &str, archive: &Path) -> Result<()> {
    let file = sandbox.directory().join("setup.conf");
    let output = std::process::Command::new(program)
        .args(SETUP.split(' '))
        .arg(&file)
        .output()?;
    CliOutput::from(output).expect_exit(0, &[])?;
    let site = fs::read_to_string(file)?;
    let edit = |name: &str, text: &str| if name == "site.conf" { &site } else { text }.to_owned();
    let mut pair = Pair::bootstrapped_with(sandbox, program, &edit)?;
    let range = "--dhcp-range=203.0.113.50,203.0.113.50,12h";
    let _provider = provider(&pair.network.server, pair.directory(), range)?;
    pair.join_second_node()?;
    pair.configure(Side::A, &["tenant second-revision"])?;
    for name in ["desk", "printer"] {
        let host = Host::new(name)?;
        pair.network
            .switch
            .connect(&host, PortConfig::new("lan", "lan0"))?;
        Dhclient::start(&host, "lan0", pair.directory())?.address()?;
    }
    let leases = leases(&pair, Side::A)?;
    ensure!(
        leases.len() == 3 && leases.iter().all(|it| it.1 > 0),
        "{leases:?}"
    );
    has_leases(&pair, Side::B, &leases)?;
    let (configuration, records) = (pair.running_config(Side::A)?, pair.stored_records(Side::A)?);
    pair.has_records(&records)?;
    for member in [Side::B, Side::A].map(Member::Node) {
        pair.terminate(member)?;
        // Paths become relative to node.toml.
        let home = pair.home(member);
        let text = fs::read_to_string(home.join("node.toml"))?;
        fs::write(
            home.join("node.toml"),
            text.replace(&format!("{}/", home.display()), ""),
        )?;
    }
    run(&pair, "backup backup --config a/node.toml")?;
    let expected = Expected {
        unix_s: unix_s(),
        configuration,
        records,
        leases,
    };
    fs::write(
        pair.directory().join("expected.json"),
        serde_json::to_vec(&expected)?,
    )?;
    pair.pack(
        archive,
        &["--exclude=metrics", "a", "b", "backup", "expected.json"],
    )
}

/// Runs a `tandem` command in the pair's directory.
fn run(pair: &Pair, line: &str) -> Result<()> {
    let mut command = pair.client(&line.split(' ').collect::<Vec<_>>());
    CliOutput::from(command.current_dir(pair.directory()).output()?).expect_exit(0, &[])
}
