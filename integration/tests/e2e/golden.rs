//! Opens data directories that the released binaries wrote: sled on node a, redb on node b, events and metrics.
//! The first two releases left their clusters below the oldest supported version, so a cold start migrates those.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::release::{
    FIRST_RELEASE, Release, SECOND_RELEASE, THIRD_RELEASE, read_files_recursively,
};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use serde_json::Value;
use types::ClusterVersion;
use types::retention::Tier;

use crate::TANDEM_BINARY;
use crate::support::{API_USER_SETTINGS, TrafficLoad};
use crate::upgrade::{FINALIZE_UPGRADE_ARGS, check_data_survives_full_restart};

pub(crate) const CASES: &[Case] = &[
    Case::new("data_of_3e872bf7_opens", |it| {
        check_release_data_loads(
            it,
            FIRST_RELEASE,
            &FIRST_RELEASE.golden_path(DATA_ARCHIVE_NAME),
        )
    }),
    Case::new("data_of_dae33d6f_opens", |it| {
        check_release_data_loads(
            it,
            SECOND_RELEASE,
            &SECOND_RELEASE.golden_path(DATA_ARCHIVE_NAME),
        )
    }),
    Case::new("data_of_5876670c_opens", |it| {
        check_release_data_loads(
            it,
            THIRD_RELEASE,
            &THIRD_RELEASE.golden_path(DATA_ARCHIVE_NAME),
        )
    }),
    case!(lone_node_migrates_its_store_when_it_forces_quorum),
    case!(new_data_of_5876670c_opens).mark_as_slow(),
    Case::new("rolling_upgrade_is_refused_at_version_13", |it| {
        check_rolling_upgrade_refused(it, FIRST_RELEASE, QuorumMode::Freeze)
    })
    .mark_as_slow(),
    Case::new(
        "rolling_upgrade_is_refused_at_version_16_with_a_witness",
        |it| check_rolling_upgrade_refused(it, SECOND_RELEASE, QuorumMode::Witness),
    )
    .mark_as_slow(),
];

const DATA_ARCHIVE_NAME: &str = "data-*.tar.gz";

const NODE_A: Member = Member::Node(Side::A);
const NODE_B: Member = Member::Node(Side::B);

/// Metric retention settings with short intervals. Within seconds, they make the node complete a segment of its
/// long-term metric history and convert it to the TMS2 file format.
const RETENTION_SETTINGS: &[&str] = &[
    "router pair system metrics retention short interval 1s",
    "router pair system metrics retention short duration 1m",
    "router pair system metrics retention intermediate interval 2s",
    "router pair system metrics retention intermediate duration 2m",
    "router pair system metrics retention long interval 4s",
    "router pair system metrics retention long duration 4m",
    "metrics-profile links metric /stats/interface/up",
    "router pair system metrics profile links retention long",
];

/// Stored metric history: the start, end, sample count and sum of each point, keyed by tier and series.
type MetricHistory = BTreeMap<String, Vec<(u64, u64, u32, String)>>;

/// The contents of `expected.json` in an archive: the configuration, history and events, and the metrics.
type Recorded = (Vec<Value>, MetricHistory);

fn new_data_of_5876670c_opens(sandbox: &Sandbox) -> Result<()> {
    let archive = THIRD_RELEASE.golden_output_path(DATA_ARCHIVE_NAME, sandbox.directory());
    record_data_archive(sandbox, THIRD_RELEASE, &archive)?;
    check_release_data_loads(sandbox, THIRD_RELEASE, &archive)
}

fn unpack(sandbox: &Sandbox, archive: &Path, quorum_mode: QuorumMode) -> Result<(Pair, Recorded)> {
    let pair = pair_with_sled_and_redb_stores(sandbox, TANDEM_BINARY, quorum_mode)?;
    pair.extract_archive(archive)?;
    let recorded = serde_json::from_slice(&fs::read(pair.directory().join("expected.json"))?)?;
    Ok((pair, recorded))
}

fn check_release_data_loads(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let (mut pair, (records, expected)) = unpack(sandbox, archive, QuorumMode::Freeze)?;
    // A running node would expire the samples.
    ensure!(read_metric_history(&pair) == expected, "the metrics differ");

    pair.start(NODE_A)?;
    pair.wait_until_active(Side::A)?;
    // Without a quorum the node forwards, and keeps the stored version.
    TrafficLoad::start(&pair, 2)?.stop_and_verify()?;
    expect_cluster_version_on_a(&pair, release.cluster_version)?;
    pair.run_cli(Side::A, FINALIZE_UPGRADE_ARGS)?
        .expect_exit(1, &["member b, which does not answer"])?;
    pair.start(NODE_B)?;
    pair.wait_until_ready()?;
    pair.wait_for_config_and_events(&records)?;
    pair.wait_for_cluster_version(ClusterVersion::OLDEST_SUPPORTED)?;
    pair.run_cli(Side::B, FINALIZE_UPGRADE_ARGS)?
        .expect_success("No upgrade is in progress")?;
    check_data_survives_full_restart(&mut pair, QuorumMode::Freeze, &records)?;
    check_future_store_version_refused(&mut pair)
}

fn expect_cluster_version_on_a(pair: &Pair, version: ClusterVersion) -> Result<()> {
    pair.run_cli(Side::A, &["cluster", "upgrade", "status"])?
        .expect_success(&format!("Cluster version {version}\n"))
}

fn force_quorum_on_a(pair: &Pair) -> Result<()> {
    wait::until_true("forced quorum", || {
        let printed = pair.run_cli(Side::A, &["request", "cluster", "survive", "--force"])?;
        Ok(printed.exit_code == Some(0))
    })
}

/// Forcing quorum writes a snapshot before the version is raised, which the restart and node b then read.
fn lone_node_migrates_its_store_when_it_forces_quorum(sandbox: &Sandbox) -> Result<()> {
    let archive = FIRST_RELEASE.golden_path(DATA_ARCHIVE_NAME);
    let (mut pair, (records, _)) = unpack(sandbox, &archive, QuorumMode::Freeze)?;
    pair.start(NODE_A)?;
    pair.wait_until_active(Side::A)?;
    force_quorum_on_a(&pair)?;
    wait::until("the migration", || {
        expect_cluster_version_on_a(&pair, ClusterVersion::OLDEST_SUPPORTED).map(Some)
    })?;
    pair.kill(NODE_A)?;
    pair.start(NODE_A)?;
    pair.start(NODE_B)?;
    pair.wait_until_ready()?;
    pair.wait_for_cluster_version(ClusterVersion::OLDEST_SUPPORTED)?;
    pair.expect_no_damaged_or_old_store()?;
    pair.wait_for_config_and_events(&records)
}

/// Runs the last release on the data of `release`, as in a cluster that was never finalized. No member can then be
/// upgraded on its own, and a cold start migrates all.
fn check_rolling_upgrade_refused(
    sandbox: &Sandbox,
    release: Release,
    quorum_mode: QuorumMode,
) -> Result<()> {
    let archive = release.golden_path(DATA_ARCHIVE_NAME);
    let (mut pair, (records, _)) = unpack(sandbox, &archive, quorum_mode)?;
    let previous = THIRD_RELEASE.binary_path()?;
    for member in quorum_mode.members() {
        pair.start_with_command(*member, Command::new(&previous))?;
    }
    let active = pair.wait_until_ready()?;
    let load = TrafficLoad::start(&pair, 5)?;
    for &member in quorum_mode
        .members()
        .iter()
        .filter(|it| **it != Member::Node(active))
    {
        pair.wait_for_ha_verdict(active, "protected")?;
        pair.terminate(member)?;
        let message = expect_start_refused(&mut pair, member)?;
        ensure!(
            message.contains("runs below cluster version 17")
                && message.contains("tandem cluster upgrade finalize"),
            "{message}"
        );
        pair.start_with_command(member, Command::new(&previous))?;
        ensure!(pair.wait_until_ready()? == active);
        load.wait_until_flowing()?;
    }
    pair.wait_for_cluster_version(release.cluster_version)?;
    load.stop_and_verify()?;

    for member in quorum_mode.members() {
        pair.terminate(*member)?;
    }
    for member in quorum_mode.members() {
        pair.start(*member)?;
    }
    let active = pair.wait_until_ready()?;
    pair.wait_for_cluster_version(ClusterVersion::OLDEST_SUPPORTED)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.expect_no_damaged_or_old_store()?;
    pair.wait_for_config_and_events(&records)
}

/// Starts `member`, which must exit with status 1 and leave its data unchanged. Returns its last message.
fn expect_start_refused(pair: &mut Pair, member: Member) -> Result<String> {
    let data = pair.member_dir(member).join("data");
    let before = read_files_recursively(&data)?;
    pair.start(member)?;
    ensure!(pair.wait_for_exit(member)?.code() == Some(1));
    ensure!(
        read_files_recursively(&data)? == before,
        "the data directory has changed"
    );
    Ok(pair.log_tail(member, 1))
}

fn check_future_store_version_refused(pair: &mut Pair) -> Result<()> {
    for member in [NODE_A, NODE_B] {
        pair.kill(member)?;
        let marker = pair.member_dir(member).join("data/control/cluster-version");
        ensure!(fs::read_to_string(&marker)? == format!("{}\n", ClusterVersion::NEWEST_SUPPORTED));
        fs::write(marker, "99\n")?;
        let message = expect_start_refused(pair, member)?;
        let both = format!(
            "version 99, and the newest that this build supports is {}",
            ClusterVersion::NEWEST_SUPPORTED
        );
        ensure!(message.contains(&both), "{message}");
    }
    Ok(())
}

fn record_data_archive(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let mut pair =
        pair_with_sled_and_redb_stores(sandbox, &release.binary_path()?, QuorumMode::Freeze)?;
    pair.start(NODE_A)?;
    pair.start(NODE_B)?;
    pair.wait_until_ready()?;
    pair.commit_settings(Side::A, RETENTION_SETTINGS)?;
    // Forcing quorum writes a snapshot, which node b receives when it returns. Log entries follow it.
    pair.kill(NODE_B)?;
    force_quorum_on_a(&pair)?;
    pair.start(NODE_B)?;
    let active = pair.wait_until_ready()?;
    pair.commit_settings(active, API_USER_SETTINGS)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    wait::until_true("both kinds of metrics file", || {
        let files = read_files_recursively(&pair.member_dir(NODE_A).join("data/metrics/a"))?;
        Ok([b"TMS1", b"TMS2"]
            .iter()
            .all(|magic| files.values().any(|it| it.starts_with(*magic))))
    })?;
    let records = pair.config_history_and_events(Side::A)?;
    pair.wait_for_config_and_events(&records)?;
    pair.terminate(NODE_B)?;
    pair.terminate(NODE_A)?;
    fs::write(
        pair.directory().join("expected.json"),
        serde_json::to_vec(&(records, read_metric_history(&pair)))?,
    )?;
    pair.create_archive(archive, &["a/data", "b/data", "expected.json"])
}

fn pair_with_sled_and_redb_stores(
    sandbox: &Sandbox,
    program: &str,
    quorum_mode: QuorumMode,
) -> Result<Pair> {
    let edit =
        |_: &str, text: &str| text.replace("node = \"b\"\n", "node = \"b\"\nstore = \"redb\"\n");
    Pair::build_without_starting(
        sandbox,
        program,
        PairOptions {
            quorum_mode,
            rewrite_generated_file: &edit,
            ..PairOptions::default()
        },
    )
}

fn read_metric_history(pair: &Pair) -> MetricHistory {
    let store = archive::HistoryStore::open(&pair.member_dir(NODE_A).join("data/metrics/a"));
    let mut all = MetricHistory::new();
    for (number, tier) in Tier::ALL.into_iter().enumerate() {
        for series in store.series() {
            let points = store.history(series, 0..u64::MAX, tier).0.into_iter();
            let points = points.map(|it| {
                (
                    it.time.start,
                    it.time.end,
                    it.bucket.count,
                    it.bucket.sum.to_string(),
                )
            });
            all.insert(
                format!("{number} {} {}", series.metric, series.labels.join(" ")),
                points.collect(),
            );
        }
    }
    all
}
