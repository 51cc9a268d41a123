//! `tandem configure commit` on a running pair: permissions, effects and restarts.

use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use crate::{TANDEM_BINARY, router};

pub(crate) const CASES: &[Case] = &[
    case!(commit_applies_on_both_nodes_and_persists_across_restarts).mark_as_slow(),
    case!(commit_of_stale_invalid_or_another_routers_config_is_refused),
    case!(show_ha_reports_maintenance_mode_on_both_nodes),
    case!(commit_fails_without_leader_and_has_unknown_outcome_without_quorum)
        .mark_as_slow()
        .run_alone(),
];

/// The number of commits made before the nodes restart.
const COMMITS_BEFORE_RESTART: u64 = 30;

/// The exit code of `tandem configure commit` for a refused commit.
const EXIT_REFUSED: i32 = 1;
const EXIT_STALE_BASE_REVISION: i32 = 6;
const EXIT_OUTCOME_UNKNOWN: i32 = 7;

fn commit_applies_on_both_nodes_and_persists_across_restarts(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let standby = active.other();
    let first = pair.show(standby, "config")?;
    ensure!(required_u64_field(&first, "revision")? == 1, "{first}");
    let text = pair.config_with_tenant("guests")?;

    let output = run_commit(&pair, standby, &text, &["--base", "1", "--json"])?;
    ensure!(output.status.success(), "{output:?}");
    let reply: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(
        required_u64_field(&reply, "revision")? == 2 && required_u64_field(&reply, "base")? == 1,
        "{reply}"
    );
    // Once the reply reports the commit as applied, that node must show it immediately.
    ensure!(reply.get("in_force") == Some(&Value::from(true)), "{reply}");
    let shown = pair.show(standby, "config")?;
    ensure!(required_u64_field(&shown, "revision")? == 2, "{shown}");
    let author = shown.get("author").and_then(Value::as_str);
    ensure!(
        author.is_some_and(|author| author.starts_with("uid ")),
        "{shown}"
    );
    wait_for_revision_on_both_nodes(&pair, 2, &text)?;

    // Make the log long enough that replaying it takes time.
    for number in 0..COMMITS_BEFORE_RESTART {
        let text = pair.config_with_tenant(&format!("guests-{number}"))?;
        let output = run_commit(&pair, active, &text, &[])?;
        ensure!(output.status.success(), "{output:?}");
    }
    let last = 3 + COMMITS_BEFORE_RESTART;

    // The commit reports the impact of a VRRP change.
    let slower = text.replace("advertisement-interval  100", "advertisement-interval  120");
    ensure!(slower != text, "the site has no such interval");
    let output = run_commit(&pair, active, &slower, &[])?;
    let page = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "{page}");
    let committed = format!("Configuration {last} is committed, based on {}", last - 1);
    for words in [&*committed, "impact: failover", "No --base was given"] {
        ensure!(page.contains(words), "{words}: {page}");
    }

    // The nodes' `site.conf` files still hold the initial configuration.
    for side in Side::BOTH {
        pair.terminate(Member::Node(side))?;
        pair.start(Member::Node(side))?;
        pair.wait_until_ready()?;
        wait_for_revision_on_both_nodes(&pair, last, &slower)?;
        let words = pair.log_tail(Member::Node(side), 1_000);
        ensure!(
            words.contains("differs from the running configuration"),
            "{words}"
        );
        // The node must not have started with an older revision, even briefly.
        let startup_line = words
            .lines()
            .rfind(|line| line.contains("configuration revision="));
        ensure!(
            startup_line
                .is_some_and(|line| line.ends_with(&format!("configuration revision={last}"))),
            "{words}"
        );
    }
    Ok(())
}

fn commit_of_stale_invalid_or_another_routers_config_is_refused(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let text = pair.config_with_tenant("one")?;
    ensure!(
        run_commit(&pair, active, &text, &["--base", "1"])?
            .status
            .success()
    );

    let late = pair.config_with_tenant("two")?;
    let output =
        commit_until_outcome_known(&pair, active.other(), &late, &["--base", "1", "--json"])?;
    ensure!(
        output.status.code() == Some(EXIT_STALE_BASE_REVISION),
        "{output:?}"
    );
    let object: Value = serde_json::from_slice(&output.stdout)?;
    let since = object.pointer("/since/0").context("somebody is named")?;
    ensure!(required_u64_field(since, "revision")? == 2, "{object}");
    ensure!(
        required_u64_field(&object, "revision")? == 2 && object.pointer("/error/exit").is_some(),
        "{object}"
    );
    let output = commit_until_outcome_known(&pair, active, &late, &["--base", "7"])?;
    ensure!(
        output.status.code() == Some(EXIT_STALE_BASE_REVISION),
        "{output:?}"
    );

    // A valid configuration for another router, which only the node can reject.
    let foreign = text.replace("router  pair", "router  pear").replace(
        "name  pair\n            redundancy",
        "name  pear\n            redundancy",
    );
    let output = run_commit(&pair, active, &foreign, &[])?;
    let words = String::from_utf8(output.stderr)?;
    ensure!(output.status.code() == Some(EXIT_REFUSED), "{words}");
    ensure!(words.contains("has no router pair"), "{words}");

    let wrong = text.replace("vrid  10", "vrid  256");
    let output = run_commit(&pair, active, &wrong, &[])?;
    ensure!(output.status.code() == Some(EXIT_REFUSED), "{output:?}");
    wait_for_revision_on_both_nodes(&pair, 2, &text)
}

fn commit_fails_without_leader_and_has_unknown_outcome_without_quorum(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, _) = Pair::launch(sandbox, router())?;
    let text = pair.config_with_tenant("lonely")?;
    let leader = control_leader(&pair, Side::A)?.context("there is a leader")?;
    pair.kill(Member::Witness)?;
    pair.kill(Member::Node(leader))?;
    let other = leader.other();
    wait::until_true("the survivor to see no leader", || {
        Ok(self::control_leader(&pair, other)?.is_none())
    })?;
    // Retry: a request interrupted with the leader's connection has an unknown outcome.
    let output = commit_until_outcome_known(&pair, other, &text, &["--base", "1"])?;
    let words = String::from_utf8(output.stderr)?;
    ensure!(output.status.code() == Some(EXIT_REFUSED), "{words}");
    ensure!(words.contains("nothing was changed"), "{words}");
    pair.start(Member::Witness)?;
    pair.start(Member::Node(leader))?;
    pair.wait_until_ready()?;
    ensure!(required_u64_field(&pair.show(other, "config")?, "revision")? == 1);

    // A leader that has just lost its quorum accepts the commit, but cannot report its outcome.
    let leader = self::control_leader(&pair, other)?.context("there is a leader again")?;
    // The leader of a quiet group holds no lease, and would refuse the commit.
    pair.commit(leader, &pair.config_with_tenant("first")?)?
        .expect_success("is committed")?;
    pair.kill(Member::Witness)?;
    pair.kill(Member::Node(leader.other()))?;
    let output = run_commit(&pair, leader, &text, &["--base", "2", "--json"])?;
    ensure!(
        output.status.code() == Some(EXIT_OUTCOME_UNKNOWN),
        "{output:?}"
    );
    let object: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(
        object.pointer("/error/exit") == Some(&Value::from(EXIT_OUTCOME_UNKNOWN)),
        "{object}"
    );
    pair.start(Member::Witness)?;
    pair.start(Member::Node(leader.other()))?;
    pair.wait_until_ready()?;
    // The entry is in the log, so it commits later. A retry is then refused as stale.
    wait::until_true("the commit to come after all", || {
        Ok(required_u64_field(&pair.show(leader, "config")?, "revision")? == 3)
    })?;
    wait_for_revision_on_both_nodes(&pair, 3, &text)?;
    let output = commit_until_outcome_known(&pair, leader, &text, &["--base", "2"])?;
    ensure!(
        output.status.code() == Some(EXIT_STALE_BASE_REVISION),
        "{output:?}"
    );
    Ok(())
}

fn show_ha_reports_maintenance_mode_on_both_nodes(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::launch(sandbox, router())?;
    let text = pair.config_with_tenant("guests")?;
    let name = "            name  pair\n";
    let working = text.replacen(
        name,
        &format!("{name}            maintenance-mode  true\n"),
        1,
    );
    ensure!(working != text, "the router has a name");
    for (text, expected) in [(&working, true), (&text, false)] {
        let output = run_commit(&pair, active, text, &[])?;
        ensure!(output.status.success(), "{output:?}");
        for side in Side::BOTH {
            // Ignore other verdicts, which depend on the test machine.
            wait::until("the verdict to follow", || {
                let verdict = pair.show(side, "ha")?.get("verdict").cloned();
                let is_maintenance = verdict == Some(Value::from("maintenance"));
                ensure!(is_maintenance == expected, "{verdict:?}");
                Ok(Some(()))
            })?;
        }
    }
    Ok(())
}

fn run_commit(pair: &Pair, side: Side, text: &str, options: &[&str]) -> Result<Output> {
    let file = pair.directory().join("next.conf");
    std::fs::write(&file, text)?;
    let mut command = Command::new(TANDEM_BINARY);
    command
        .args(["configure", "commit"])
        .arg(&file)
        .args(options);
    command.arg("--socket").arg(pair.api_socket(side));
    Ok(command.output()?)
}

/// Submits a commit that must fail, and retries while its outcome is unknown, as it can be on a loaded machine.
fn commit_until_outcome_known(
    pair: &Pair,
    side: Side,
    text: &str,
    options: &[&str],
) -> Result<Output> {
    wait::until("an answer to a commit", || {
        let output = run_commit(pair, side, text, options)?;
        Ok(Some(output).filter(|output| output.status.code() != Some(EXIT_OUTCOME_UNKNOWN)))
    })
}

/// Waits until both nodes run the configuration `text` as revision `revision`.
fn wait_for_revision_on_both_nodes(pair: &Pair, revision: u64, text: &str) -> Result<()> {
    for side in Side::BOTH {
        let what = format!("node {} to run {revision}", side.name());
        wait::until(&what, || {
            let shown = pair.show(side, "config")?;
            let runs = required_u64_field(&shown, "revision")?;
            ensure!(runs == revision, "it runs {runs}");
            ensure!(
                shown.get("text").and_then(Value::as_str) == Some(text),
                "another text: {shown}"
            );
            Ok(Some(()))
        })?;
    }
    Ok(())
}

/// The leader of the control group, as `side` reports it.
fn control_leader(pair: &Pair, side: Side) -> Result<Option<Side>> {
    let cluster = pair.show(side, "cluster")?;
    let name = cluster.pointer("/groups/0/leader").and_then(Value::as_str);
    Ok(Side::BOTH
        .into_iter()
        .find(|side| Some(side.name()) == name))
}

fn required_u64_field(object: &Value, name: &str) -> Result<u64> {
    let number = object.get(name).and_then(Value::as_u64);
    number.with_context(|| format!("no {name} in {object}"))
}
