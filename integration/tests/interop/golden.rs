//! The files of a released pair with certificates and DHCP: `node.toml`, identities, stores, lease files and a backup.
//!
//! Leases and certificates expire, so the nodes open the files at the date of the recording.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use integration::consensus::CliOutput;
use integration::release::SECOND_RELEASE;
use integration::reply::{string_field, u64_field};
use integration::wall_clock::now_unix_s;
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::TANDEM_BINARY;
use crate::dhcp::programs::{Dhclient, start_dnsmasq};

pub(crate) const CASES: &[Case] = &[
    Case::new("pair_starts_from_the_files_of_release_dae33d6f", |it| {
        check_release_data_loads(it, &SECOND_RELEASE.golden_path(DATA_ARCHIVE_NAME))
    }),
    Case::new("backup_of_release_dae33d6f_can_be_restored", |it| {
        check_backup_restores(it, &SECOND_RELEASE.golden_path(DATA_ARCHIVE_NAME))
    }),
    case!(freshly_recorded_files_and_backup_of_release_dae33d6f_are_usable).mark_as_slow(),
];

const DATA_ARCHIVE_NAME: &str = "site-*.tar.gz";

const SETUP_ARGS: &str = "setup --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address dhcp \
    --dhcp-range 192.0.2.50-192.0.2.59 --output";

/// The state that the released binary reported before its files were archived.
#[derive(Deserialize, Serialize)]
struct StateReportedByRelease {
    unix_s: i64,
    configuration: String,
    records: Vec<Value>,
    leases: Vec<Lease>,
}

/// The identifying fields of a lease, and its end in Unix milliseconds.
type Lease = ([String; 6], u64);

/// The DHCP server's leases on a node, followed by the lease of its WAN DHCP client.
fn dhcp_leases(pair: &Pair, side: Side) -> Result<Vec<Lease>> {
    let rows = [
        pair.show_nonempty_array(side, "dhcp", "leases")?,
        pair.show_nonempty_array(side, "dhcp", "clients")?,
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
            u64_field(row, "expires_unix_ms"),
        )
    };
    Ok(rows.iter().flatten().map(lease).collect())
}

fn wait_for_leases(pair: &Pair, side: Side, expected: &[Lease]) -> Result<()> {
    wait::until_true("the leases", || {
        let found = dhcp_leases(pair, side)?;
        let is_same = |(a, b): (&Lease, &Lease)| a.0 == b.0 && a.1.abs_diff(b.1) < 2_000;
        ensure!(
            found.len() == expected.len() && found.iter().zip(expected).all(is_same),
            "{found:?} instead of {expected:?}"
        );
        Ok(true)
    })
}

fn unpack_site_archive(
    sandbox: &Sandbox,
    archive: &Path,
) -> Result<(Pair, StateReportedByRelease)> {
    let files = PairOptions {
        quorum_mode: QuorumMode::Freeze,
        ..PairOptions::default()
    };
    let pair = Pair::build_without_starting(sandbox, TANDEM_BINARY, files)?;
    pair.extract_archive(archive)?;
    let expected = serde_json::from_slice(&fs::read(pair.directory().join("expected.json"))?)?;
    Ok((pair, expected))
}

fn check_release_data_loads(sandbox: &Sandbox, archive: &Path) -> Result<()> {
    let (mut pair, expected) = unpack_site_archive(sandbox, archive)?;
    let offset_s = expected.unix_s - now_unix_s() + 2;
    // Node b starts alone and no provider runs, so its leases come from its file.
    for side in [Side::B, Side::A] {
        pair.start_with_clock_offset(Member::Node(side), offset_s)?;
        wait_for_leases(&pair, side, &expected.leases)?;
    }
    pair.wait_for_normal_quorum_on_both()?;
    pair.expect_no_damaged_or_old_store()?;
    pair.wait_for_config_and_events(&expected.records)?;
    let active = pair.wait_until_ready()?;
    pair.run_cli(active, &["cluster", "rotate"])?
        .expect_exit(0, &[])
}

fn check_backup_restores(sandbox: &Sandbox, archive: &Path) -> Result<()> {
    let (mut pair, expected) = unpack_site_archive(sandbox, archive)?;
    for member in Side::BOTH.map(Member::Node) {
        let home = pair.member_dir(member);
        let keys = || {
            ["ca.pem", "ca-key.pem", "heartbeat.key"]
                .map(|it| fs::read(home.join("identity").join(it)).ok())
        };
        let before = keys();
        fs::remove_dir_all(&home)?;
        let name = member.name();
        run_in_pair_dir(
            &pair,
            &format!(
                "restore backup --node {name} --directory {name} --data-directory {name}/data"
            ),
        )?;
        ensure!(keys() == before, "the keys differ");
        pair.start(member)?;
    }
    ensure!(pair.wait_for_same_config()? == expected.configuration);
    pair.wait_for_normal_quorum_on_both().map(drop)
}

fn freshly_recorded_files_and_backup_of_release_dae33d6f_are_usable(
    sandbox: &Sandbox,
) -> Result<()> {
    let archive = SECOND_RELEASE.golden_output_path(DATA_ARCHIVE_NAME, sandbox.directory());
    record_data_archive(sandbox, &SECOND_RELEASE.binary_path()?, &archive)?;
    check_release_data_loads(sandbox, &archive)?;
    check_backup_restores(sandbox, &archive)
}

fn record_data_archive(sandbox: &Sandbox, program: &str, archive: &Path) -> Result<()> {
    let file = sandbox.directory().join("setup.conf");
    let output = std::process::Command::new(program)
        .args(SETUP_ARGS.split(' '))
        .arg(&file)
        .output()?;
    CliOutput::from(output).expect_exit(0, &[])?;
    let site = fs::read_to_string(file)?;
    let edit = |name: &str, text: &str| if name == "site.conf" { &site } else { text }.to_owned();
    let mut pair = Pair::bootstrap_with_edited_files(sandbox, program, &edit)?;
    let range = "--dhcp-range=203.0.113.50,203.0.113.50,12h";
    let _provider = start_dnsmasq(&pair.network.server, pair.directory(), range)?;
    pair.join_second_node()?;
    pair.commit_settings(Side::A, &["tenant second-revision"])?;
    for name in ["desk", "printer"] {
        let host = Host::new(name)?;
        pair.network
            .switch
            .connect(&host, PortConfig::new("lan", "lan0"))?;
        Dhclient::start(&host, "lan0", pair.directory())?.wait_for_address()?;
    }
    let leases = dhcp_leases(&pair, Side::A)?;
    ensure!(
        leases.len() == 3 && leases.iter().all(|it| it.1 > 0),
        "{leases:?}"
    );
    wait_for_leases(&pair, Side::B, &leases)?;
    let (configuration, records) = (
        pair.running_config(Side::A)?,
        pair.config_history_and_events(Side::A)?,
    );
    pair.wait_for_config_and_events(&records)?;
    for member in [Side::B, Side::A].map(Member::Node) {
        pair.terminate(member)?;
        // Paths become relative to node.toml.
        let home = pair.member_dir(member);
        let text = fs::read_to_string(home.join("node.toml"))?;
        fs::write(
            home.join("node.toml"),
            text.replace(&format!("{}/", home.display()), ""),
        )?;
    }
    run_in_pair_dir(&pair, "backup backup --config a/node.toml")?;
    let expected = StateReportedByRelease {
        unix_s: now_unix_s(),
        configuration,
        records,
        leases,
    };
    fs::write(
        pair.directory().join("expected.json"),
        serde_json::to_vec(&expected)?,
    )?;
    pair.create_archive(
        archive,
        &["--exclude=metrics", "a", "b", "backup", "expected.json"],
    )
}

/// Runs a `tandem` command in the pair's directory.
fn run_in_pair_dir(pair: &Pair, line: &str) -> Result<()> {
    let mut command = pair.cli_command(&line.split(' ').collect::<Vec<_>>());
    CliOutput::from(command.current_dir(pair.directory()).output()?).expect_exit(0, &[])
}
