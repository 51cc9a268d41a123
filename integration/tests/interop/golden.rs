//! The files of a released pair with certificates and DHCP: `node.toml`, identities, stores, lease files and a backup.
//!
//! Leases and certificates expire, so the nodes open the files at the date of the recording.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;

use anyhow::{Result, ensure};
use config::secrets::mask_secrets;
use integration::consensus::CliOutput;
use integration::release::{Release, SECOND_RELEASE, THIRD_RELEASE};
use integration::reply::{string_field, u64_field};
use integration::wall_clock::now_unix_s;
use integration::{Pair, PairOptions, sockets, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::host::Host;
use lab::link::PortConfig;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::SERVER;
use lab::topology::{QuorumMode, Side};
use nix::mount::{MsFlags, mount};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use types::ClusterVersion;

use crate::TANDEM_BINARY;
use crate::dhcp::programs::{Dhclient, start_dnsmasq};

pub(crate) const CASES: &[Case] = &[
    Case::new("pair_starts_from_the_files_of_release_dae33d6f", |it| {
        check_release_data_loads(
            it,
            SECOND_RELEASE,
            &SECOND_RELEASE.golden_path(DATA_ARCHIVE_NAME),
        )
    }),
    Case::new("backup_of_release_dae33d6f_can_be_restored", |it| {
        check_backup_restores(it, &SECOND_RELEASE.golden_path(DATA_ARCHIVE_NAME))
    }),
    Case::new("pair_starts_from_the_files_of_release_5876670c", |it| {
        check_release_data_loads(
            it,
            THIRD_RELEASE,
            &THIRD_RELEASE.golden_path(DATA_ARCHIVE_NAME),
        )
    }),
    Case::new("backup_of_release_5876670c_can_be_restored", |it| {
        check_backup_restores(it, &THIRD_RELEASE.golden_path(DATA_ARCHIVE_NAME))
    }),
    Case::new(
        "freshly_recorded_files_and_backup_of_release_5876670c_are_usable",
        |it| record_and_load_release_data(it, THIRD_RELEASE),
    )
    .mark_as_slow(),
];

const DATA_ARCHIVE_NAME: &str = "site-*.tar.gz";

const SETUP_ARGS: &str = "setup --lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address dhcp \
    --dhcp-range 192.0.2.50-192.0.2.59 --output";

/// Settings of the third release. The later rules refuse some of them in a commit, and a stored configuration must
/// start nevertheless.
const POLICY_SETTINGS: &[&str] = &[
    "firewall rule 10 destination bad",
    "firewall rule 10 action drop",
    "firewall rule 100 ingress-interface lan",
    "firewall rule 100 action allow",
    "firewall rule 110 source 192.0.2.11",
    "firewall rule 110 ingress-interface lan",
    "firewall rule 110 action drop",
    "service internet access-policy 192.0.2.12 permission deny",
    "service web interface-address wan",
    "service web transport tcp port-range 443",
    "service web scope public",
    "service web access-policy 198.51.100.0/24 permission allow",
    "router pair service-route web service-name web",
    "router pair service-route web nat-target 192.0.2.80",
];

/// The state that the released binary reported before its files were archived.
#[derive(Deserialize, Serialize)]
struct StateReportedByRelease {
    unix_s: i64,
    configuration: String,
    records: Vec<Value>,
    leases: Vec<Lease>,
    /// The size and checksum of each fetched address set.
    #[serde(default)]
    sets: Vec<Value>,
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

/// Waits for the `expected` leases. Those of the DHCP server may have been extended by `extension_ms`.
fn wait_for_leases(pair: &Pair, side: Side, expected: &[Lease], extension_ms: u64) -> Result<()> {
    wait::until_true("the leases", || {
        let found = dhcp_leases(pair, side)?;
        let is_same = |(a, b): (&Lease, &Lease)| {
            let extension_ms = if b.0[0] == "lan" { extension_ms } else { 0 };
            a.0 == b.0 && (b.1 - 1_999..b.1 + 2_000 + extension_ms).contains(&a.1)
        };
        ensure!(
            found.len() == expected.len() && found.iter().zip(expected).all(is_same),
            "{found:?} instead of {expected:?}"
        );
        Ok(true)
    })
}

fn fetched_sets(pair: &Pair, side: Side) -> Result<Vec<Value>> {
    let sets = pair.show_nonempty_array(side, "firewall", "sets")?;
    let summary = |it: &Value| json!([it.get("name"), it.get("fetched"), it.get("checksum")]);
    Ok(sets.iter().map(summary).collect())
}

/// Commits [`POLICY_SETTINGS`] with a block list, and waits until both nodes have the list.
fn commit_policy_with_block_list(pair: &Pair) -> Result<Vec<Value>> {
    let listener = sockets::listen_tcp(&pair.network.server, SERVER.into())?;
    let url = format!("address-set bad url http://{}/list", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|it| !it.is_empty()).for_each(drop);
            let _ =
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 13\r\n\r\n198.51.100.8\n");
        }
    });
    pair.commit_settings(Side::A, &[&[url.as_str()], POLICY_SETTINGS].concat())?;
    wait::until("the list on both nodes", || {
        let sets = fetched_sets(pair, Side::A)?;
        let is_fetched = sets.iter().all(|it| it.get(1) == Some(&json!(1)));
        Ok((is_fetched && sets == fetched_sets(pair, Side::B)?).then_some(sets))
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
    let mut expected: StateReportedByRelease =
        serde_json::from_slice(&fs::read(pair.directory().join("expected.json"))?)?;
    // The releases show the path of a URL. The stored file, which is another record, must still have it.
    expected.configuration = mask_secrets(&expected.configuration);
    for shown in expected
        .records
        .iter_mut()
        .filter_map(|it| it.get_mut("shown"))
    {
        *shown = json!(expected.configuration);
    }
    Ok((pair, expected))
}

/// Gives this case another boot ID. Within the boot of the recording, lease timers would follow the uptime and not the
/// date.
fn simulate_reboot(sandbox: &Sandbox) -> Result<()> {
    let (file, none) = (sandbox.directory().join("boot_id"), None::<&str>);
    fs::write(&file, "00000000-0000-4000-8000-000000000000\n")?;
    let target = "/proc/sys/kernel/random/boot_id";
    Ok(mount(Some(&file), target, none, MsFlags::MS_BIND, none)?)
}

fn check_release_data_loads(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let (mut pair, expected) = unpack_site_archive(sandbox, archive)?;
    simulate_reboot(sandbox)?;
    // The third release stores the remaining time of a lease, and a server does not count the time of a reboot.
    let extension_ms = if release == THIRD_RELEASE { 60_000 } else { 0 };
    let offset_s = expected.unix_s - now_unix_s() + 2;
    // Node b starts alone and no provider runs, so its leases come from its file.
    for side in [Side::B, Side::A] {
        pair.start_with_clock_offset(Member::Node(side), offset_s)?;
        wait_for_leases(&pair, side, &expected.leases, extension_ms)?;
        wait::until_true("the stored address sets", || {
            Ok(expected.sets.is_empty() || fetched_sets(&pair, side)? == expected.sets)
        })?;
    }
    pair.wait_for_normal_quorum_on_both()?;
    pair.wait_for_cluster_version(ClusterVersion::OLDEST_SUPPORTED)?;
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
    pair.wait_for_cluster_version(ClusterVersion::NEWEST_SUPPORTED)?;
    pair.wait_for_normal_quorum_on_both().map(drop)
}

fn record_and_load_release_data(sandbox: &Sandbox, release: Release) -> Result<()> {
    let archive = release.golden_output_path(DATA_ARCHIVE_NAME, sandbox.directory());
    record_data_archive(sandbox, release, &archive)?;
    check_release_data_loads(sandbox, release, &archive)?;
    check_backup_restores(sandbox, &archive)
}

fn record_data_archive(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let program = &release.binary_path()?;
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
    wait_for_leases(&pair, Side::B, &leases, 0)?;
    let sets = commit_policy_with_block_list(&pair)?;
    let (configuration, records) = (
        pair.running_config(Side::A)?,
        pair.config_history_and_events(Side::A)?,
    );
    pair.wait_for_config_and_events(&records)?;
    stop_and_make_paths_relative(&mut pair)?;
    run_in_pair_dir(&pair, "backup backup --config a/node.toml")?;
    let expected = StateReportedByRelease {
        unix_s: now_unix_s(),
        configuration,
        records,
        leases,
        sets,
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

fn stop_and_make_paths_relative(pair: &mut Pair) -> Result<()> {
    for member in [Side::B, Side::A].map(Member::Node) {
        pair.terminate(member)?;
        let home = pair.member_dir(member);
        let text = fs::read_to_string(home.join("node.toml"))?;
        fs::write(
            home.join("node.toml"),
            text.replace(&format!("{}/", home.display()), ""),
        )?;
    }
    Ok(())
}

/// Runs a `tandem` command in the pair's directory.
fn run_in_pair_dir(pair: &Pair, line: &str) -> Result<()> {
    let mut command = pair.cli_command(&line.split(' ').collect::<Vec<_>>());
    CliOutput::from(command.current_dir(pair.directory()).output()?).expect_exit(0, &[])
}
