//! The exit codes and `node.toml` keys of the last release, as observed by running its binary.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::consensus::CliOutput;
use integration::release::{THIRD_RELEASE, missing_golden_lines};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[
    case!(released_exit_codes_and_node_toml_keys_are_unchanged),
    case!(golden_cli_file_matches_release_5876670c).mark_as_slow(),
];

const GOLDEN_FILE: &str = "command-line-*.txt";

const NODE_TOML_TABLES: &[&str] = &[
    "",
    "[tls]",
    "[ha]",
    "[membership]",
    "[[member]]",
    "[[ha-link]]",
    "[[hook]]",
];

/// Sample `node.toml` settings with the keywords and range limits of the keys that `cluster init` does not write.
const NODE_TOML_SAMPLES: &[&str] = &[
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

type GoldenLines = BTreeSet<String>;

fn released_exit_codes_and_node_toml_keys_are_unchanged(sandbox: &Sandbox) -> Result<()> {
    let missing = missing_golden_lines(
        GOLDEN_FILE,
        &list_exit_codes_and_toml_keys(sandbox, TANDEM_BINARY)?,
    )?;
    ensure!(missing.is_empty(), "removed or changed: {missing:#?}");
    // These exit codes cannot be provoked here: they need a second user or a commit interrupted at the right moment.
    ensure!([cli::EXIT_NOT_PERMITTED, cli::EXIT_OUTCOME_UNKNOWN] == [4, 7]);
    Ok(())
}

fn golden_cli_file_matches_release_5876670c(sandbox: &Sandbox) -> Result<()> {
    let release = THIRD_RELEASE;
    let lines = list_exit_codes_and_toml_keys(sandbox, &release.binary_path()?)?;
    let text: String = lines.iter().flat_map(|it| [it, "\n"]).collect();
    fs::write(
        release.golden_output_path(GOLDEN_FILE, sandbox.directory()),
        &text,
    )?;
    ensure!(
        text == fs::read_to_string(release.golden_path(GOLDEN_FILE))?,
        "{text}"
    );
    Ok(())
}

fn list_exit_codes_and_toml_keys(sandbox: &Sandbox, program: &str) -> Result<GoldenLines> {
    let mut pair = Pair::bootstrap_first_node(sandbox, program)?;
    pair.join_second_node()?;
    let mut lines = accepted_node_toml_lines(&pair)?;
    for (situation, code) in collect_exit_codes(&mut pair)? {
        lines.insert(format!("exit {} {situation}", code.context(situation)?));
    }
    Ok(lines)
}

fn accepted_node_toml_lines(pair: &Pair) -> Result<GoldenLines> {
    let home = pair.member_dir(Member::Node(Side::A));
    let validate = |text: String| -> Result<CliOutput> {
        let file = home.join("sample.toml");
        fs::write(&file, text)?;
        Ok(pair.cli_command(&["validate"]).arg(file).output()?.into())
    };
    let mut lines = GoldenLines::new();
    for table in NODE_TOML_TABLES {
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
    for value in NODE_TOML_SAMPLES {
        if validate(format!("{value}\n{base}"))?.exit_code == Some(0) {
            lines.insert(format!("value {value}"));
        }
    }
    Ok(lines)
}

fn collect_exit_codes(pair: &mut Pair) -> Result<Vec<(&'static str, Option<i32>)>> {
    let ask = |pair: &Pair, side, line: &str| {
        pair.run_cli(side, &line.split(' ').collect::<Vec<_>>())
            .map(|it| it.exit_code)
    };
    let local = |words: &[&str]| pair.cli_command(words).output().map(|it| it.status.code());
    let (a, b) = (Side::A, Side::B);
    let first = pair.config_with_tenant("first")?;
    let second = pair.config_with_tenant("second")?;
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
        (
            "invalid commit",
            pair.commit(a, "config nonsense")?.exit_code,
        ),
        ("commit", pair.commit(a, &first)?.exit_code),
        (
            "stale commit",
            pair.commit_with_cli_options(a, &second, &["--base", "1"])?
                .exit_code,
        ),
    ];
    let terminated = pair.terminate(Member::Node(b))?;
    codes.push(("node after SIGTERM", terminated.code()));
    pair.wait_for_ha_verdict(a, "no-quorum")?;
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
    pair.wait_for_ha_verdict(a, "protected")?;
    codes.push(("remove a member", ask(pair, a, "cluster remove b --force")?));
    codes.push(("removed node", pair.wait_for_exit(Member::Node(b))?.code()));
    Ok(codes)
}
