//! Data directories that the released binaries have written: sled on node a, redb on node b, events and metrics.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use integration::release::{FIRST, Release, SECOND, contents};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use serde_json::Value;
use types::ClusterVersion;
use types::retention::Tier;

use crate::TANDEM;
use crate::support::USER;
use crate::upgrade::{FINALIZE, cold_start};

pub(crate) const CASES: &[Case] = &[
    Case::new("data_of_3e872bf7_opens", |it| {
        open(it, FIRST, &FIRST.recorded(ARCHIVE))
    }),
    Case::new("data_of_dae33d6f_opens", |it| {
        open(it, SECOND, &SECOND.recorded(ARCHIVE))
    }),
    Case::new("new_data_of_3e872bf7_opens", |it| {
        record_and_open(it, FIRST)
    })
    .slow(),
    Case::new("new_data_of_dae33d6f_opens", |it| {
        record_and_open(it, SECOND)
    })
    .slow(),
];

const ARCHIVE: &str = "data-*.tar.gz";

const A: Member = Member::Node(Side::A);
const B: Member = Member::Node(Side::B);

/// Short intervals, so that a long-tier segment is completed and converted to TMS2 within seconds.
const RETENTION: &[&str] = &[
    "router pair system metrics retention short interval 1s",
    "router pair system metrics retention short duration 1m",
    "router pair system metrics retention intermediate interval 2s",
    "router pair system metrics retention intermediate duration 2m",
    "router pair system metrics retention long interval 4s",
    "router pair system metrics retention long duration 4m",
    "metrics-profile links metric /stats/interface/up",
    "router pair system metrics profile links retention long",
];

/// Start, end, number of samples and sum of each point, by tier and series.
type Metrics = BTreeMap<String, Vec<(u64, u64, u32, String)>>;

fn record_and_open(sandbox: &Sandbox, release: Release) -> Result<()> {
    let archive = release.output(ARCHIVE, sandbox.directory());
    record(sandbox, release, &archive)?;
    open(sandbox, release, &archive)
}

fn open(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let mut pair = prepare(sandbox, TANDEM)?;
    pair.unpack(archive)?;
    let (records, expected): (Vec<Value>, Metrics) =
        serde_json::from_slice(&fs::read(pair.directory().join("expected.json"))?)?;
    // A running node would expire the samples.
    ensure!(metrics(&pair) == expected, "the metrics differ");

    pair.start(A)?;
    pair.wait_until_active(Side::A)?;
    if release.version < ClusterVersion::NEWEST {
        pair.run_cli(Side::A, FINALIZE)?
            .expect_exit(1, &["member b, which does not answer"])?;
    }
    pair.start(B)?;
    pair.wait_until_ready()?;
    pair.has_records(&records)?;
    pair.has_cluster_version(release.version)?;
    pair.run_cli(Side::B, FINALIZE)?
        .expect_success("No upgrade is in progress")?;
    cold_start(&mut pair, QuorumMode::Freeze, &records)?;
    a_newer_store_is_left_untouched(&mut pair)
}

fn a_newer_store_is_left_untouched(pair: &mut Pair) -> Result<()> {
    for member in [A, B] {
        pair.kill(member)?;
        let data = pair.home(member).join("data");
        let marker = data.join("control/cluster-version");
        ensure!(fs::read_to_string(&marker)? == format!("{}\n", ClusterVersion::NEWEST));
        fs::write(marker, "99\n")?;
        let before = contents(&data)?;
        pair.start(member)?;
        ensure!(pair.wait_for_exit(member)?.code() == Some(1));
        let message = pair.log_tail(member, 1);
        let both = format!(
            "version 99, and the newest that this build supports is {}",
            ClusterVersion::NEWEST
        );
        ensure!(message.contains(&both), "{message}");
        ensure!(contents(&data)? == before, "the data directory has changed");
    }
    Ok(())
}

fn record(sandbox: &Sandbox, release: Release, archive: &Path) -> Result<()> {
    let mut pair = prepare(sandbox, &release.program()?)?;
    pair.start(A)?;
    pair.start(B)?;
    pair.wait_until_ready()?;
    pair.configure(Side::A, RETENTION)?;
    // Forcing quorum writes a snapshot, which node b receives when it returns. Log entries follow it.
    pair.kill(B)?;
    wait::until_true("forced quorum", || {
        Ok(pair
            .run_cli(Side::A, &["request", "cluster", "survive", "--force"])?
            .exit
            == Some(0))
    })?;
    pair.start(B)?;
    let active = pair.wait_until_ready()?;
    pair.configure(active, USER)?;
    pair.wait_for_verdict(active, "protected")?;
    pair.run_cli(active, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    wait::until_true("both kinds of metrics file", || {
        let files = contents(&pair.home(A).join("data/metrics/a"))?;
        Ok([b"TMS1", b"TMS2"]
            .iter()
            .all(|magic| files.values().any(|it| it.starts_with(*magic))))
    })?;
    let records = pair.stored_records(Side::A)?;
    pair.has_records(&records)?;
    pair.terminate(B)?;
    pair.terminate(A)?;
    fs::write(
        pair.directory().join("expected.json"),
        serde_json::to_vec(&(records, metrics(&pair)))?,
    )?;
    pair.pack(archive, &["a/data", "b/data", "expected.json"])
}

fn prepare(sandbox: &Sandbox, program: &str) -> Result<Pair> {
    let edit =
        |_: &str, text: &str| text.replace("node = \"b\"\n", "node = \"b\"\nstore = \"redb\"\n");
    Pair::prepare(
        sandbox,
        program,
        PairOptions {
            quorum_mode: QuorumMode::Freeze,
            edit: &edit,
            ..PairOptions::default()
        },
    )
}

fn metrics(pair: &Pair) -> Metrics {
    let store = archive::Store::open(&pair.home(A).join("data/metrics/a"));
    let mut all = Metrics::new();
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
