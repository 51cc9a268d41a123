//! The exit codes and `node.toml` keys of the releases, as observed by running their binaries.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::consensus::CliOutput;
use integration::release::{FIRST, Release, SECOND, missing_lines};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(released_exit_codes_and_node_toml_keys_are_unchanged),
    Case::new("the_recording_matches_3e872bf7", |it| record(it, FIRST)).slow(),
    Case::new("the_recording_matches_dae33d6f", |it| record(it, SECOND)).slow(),
];

const RECORDING: &str = "command-line-*.txt";

const TABLES: &[&str] = &[
    "",
    "[tls]",
    "[ha]",
    "[membership]",
    "[[member]]",
    "[[ha-link]]",
    "[[hook]]",
];

/// Keywords and range limits of the keys that `cluster init` does not write.
const VALUES: &[&str] = &[
    "store = 'sled'",
    "store = 'redb'",
    "port = 'raw'",
    "port = 'pnet'",
    "fast-path = 'xdp'",
    "fast-path = 'tc'",
    "fast-path = 'untagged'",
    "fast-path = 'auto'",
    "fast-path = 'off'",
    "replication-queue = 100",
    "replication-queue = 10000000",
    "rtt-ms = 0",
    "rtt-ms = 500",
    "election-timeout-ms = 100",
    "election-timeout-ms = 10000",
    "ha = { without-quorum = 'freeze' }",
    "ha = { without-quorum = 'survive', hold-time = '2s', anchors = ['192.0.2.254'] }",
    "ha = { without-quorum = 'survive', hold-time = '1h', anchors = ['192.0.2.254'] }",
    "hook = [{ command = ['/bin/true'], role = 'active', group = 'pair', timeout-ms = 100 }]",
    "hook = [{ command = ['/bin/true', 'x'], role = 'standby', timeout-ms = 300000 }]",
];

type Lines = BTreeSet<String>;

fn released_exit_codes_and_node_toml_keys_are_unchanged(sandbox: &Sandbox) -> Result<()> {
    let missing = missing_lines(RECORDING, &observe(sandbox, TANDEM)?)?;
    ensure!(missing.is_empty(), "removed or changed: {missing:#?}");
    // These need a second user or a commit that is interrupted at the right moment.
    ensure!([cli::EXIT_NOT_PERMITTED, cli::EXIT_UNKNOWN] == [4, 7]);
    Ok(())
}

fn record(sandbox: &Sandbox, release: Release) -> Result<()> {
    let lines = observe(sandbox, &release.program()?)?;
    let text: String = lines.iter().flat_map(|it| [it, "\n"]).collect();
    fs::write(release.output(RECORDING, sandbox.directory()), &text)?;
    ensure!(
        text == fs::read_to_string(release.recorded(RECORDING))?,
        "{text}"
    );
    Ok(())
}

fn observe(sandbox: &Sandbox, program: &str) -> Result<Lines> {
    let mut pair = Pair::bootstrapped(sandbox, program)?;
    pair.join_second_node()?;
    let mut lines = node_toml(&pair)?;
    for (situation, code) in exit_codes(&mut pair)? {
        lines.insert(format!("exit {} {situation}", code.context(situation)?));
    }
    Ok(lines)
}

fn node_toml(pair: &Pair) -> Result<Lines> {
    let home = pair.home(Member::Node(Side::A));
    let validate = |text: String| -> Result<CliOutput> {
        let file = home.join("sample.toml");
        fs::write(&file, text)?;
        Ok(pair.client(&["validate"]).arg(file).output()?.into())
    };
    let mut lines = Lines::new();
    for table in TABLES {
        // The error for an unknown key lists the keys of its table.
        let printed = validate(format!("{table}\nzzzzzzzzzzzz = 1\n"))?;
        let listed = printed
            .text
            .split_once("zzzzzzzzzzzz")
            .and_then(|(_, rest)| rest.split_once("known here: ")?.1.lines().next());
        let keys = listed.into_iter().flat_map(|it| it.split(", "));
        lines.extend(keys.map(|key| format!("key {table}{key}")));
    }
    let base = fs::read_to_string(home.join("node.toml"))?;
    for value in VALUES {
        if validate(format!("{value}\n{base}"))?.exit == Some(0) {
            lines.insert(format!("value {value}"));
        }
    }
    Ok(lines)
}

fn exit_codes(pair: &mut Pair) -> Result<Vec<(&'static str, Option<i32>)>> {
    let ask = |pair: &Pair, side, line: &str| {
        pair.run_cli(side, &line.split(' ').collect::<Vec<_>>())
            .map(|it| it.exit)
    };
    let local = |words: &[&str]| pair.client(words).output().map(|it| it.status.code());
    let (a, b) = (Side::A, Side::B);
    let (first, second) = (pair.with_tenant("first")?, pair.with_tenant("second")?);
    let mut codes = vec![
        ("help", local(&["--help"])?),
        ("unknown command", local(&["nonsense"])?),
        (
            "validate a missing file",
            local(&["validate", "missing.conf"])?,
        ),
        (
            "node without node.toml",
            local(&["node", "--config", "missing.toml"])?,
        ),
        ("show", ask(pair, a, "show ha")?),
        ("unknown flag", ask(pair, a, "show ha --nonsense")?),
        ("unknown shell command", ask(pair, a, "shell nonsense")?),
        ("nothing to confirm", ask(pair, a, "configure confirm")?),
        ("invalid commit", pair.commit(a, "config nonsense")?.exit),
        ("commit", pair.commit(a, &first)?.exit),
        (
            "stale commit",
            pair.commit_with(a, &second, &["--base", "1"])?.exit,
        ),
    ];
    codes.push((
        "node after SIGTERM",
        pair.terminate(Member::Node(b))?.code(),
    ));
    pair.wait_for_verdict(a, "no-quorum")?;
    codes.extend([
        ("stopped node", ask(pair, b, "show ha")?),
        ("show without a quorum", ask(pair, a, "show ha")?),
        (
            "one of two nodes answers",
            ask(pair, a, "show version --node all")?,
        ),
        (
            "switchover without a peer",
            ask(pair, a, "request ha switchover")?,
        ),
        (
            "maintenance without a peer",
            ask(pair, a, "request ha maintenance --for 1h")?,
        ),
    ]);
    pair.start(Member::Node(b))?;
    pair.wait_until_ready()?;
    pair.wait_for_verdict(a, "protected")?;
    codes.push(("remove a member", ask(pair, a, "cluster remove b --force")?));
    codes.push(("removed node", pair.wait_for_exit(Member::Node(b))?.code()));
    Ok(codes)
}
