//! Concurrent, confirmed and unauthorized commits, and commits during node failures.

use std::io::Write as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::consensus::CliOutput;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::{run_shell, show_rows, text_at_pointer};
use crate::router;

const EXIT_REFUSED: i32 = 1;
const EXIT_NOT_PERMITTED: i32 = 4;
const EXIT_STALE_BASE_REVISION: i32 = 6;

/// Starts a shell, sends it `lines` and leaves its input open.
pub(super) fn start_shell(pair: &Pair, side: Side, lines: &str) -> Result<Child> {
    let mut command = pair.cli_command(&["shell", "--socket"]);
    command
        .arg(pair.api_socket(side))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    child
        .stdin
        .as_mut()
        .context("a pipe")?
        .write_all(lines.as_bytes())?;
    Ok(child)
}

pub(super) fn send_last_lines_and_wait(mut child: Child, lines: &str) -> Result<CliOutput> {
    child
        .stdin
        .take()
        .context("a pipe")?
        .write_all(lines.as_bytes())?;
    Ok(child.wait_with_output()?.into())
}

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn concurrent_commits_have_one_winner_and_the_loser_can_rebase(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, _) = Pair::launch(sandbox, router())?;
    let edit = |side: Side, name: &str| -> Result<Child> {
        let file = pair.directory().join(name);
        let lines = format!(
            "config authority\nname {name}\ntenant {name}\ncompare | save {}\n",
            file.display()
        );
        let child = start_shell(&pair, side, &lines)?;
        wait::until_true("its candidate", || Ok(file.exists()))?;
        Ok(child)
    };
    let (ann, bob, cay) = (
        edit(Side::A, "ann")?,
        edit(Side::B, "bob")?,
        edit(Side::B, "cay")?,
    );
    let outputs = std::thread::scope(|scope| {
        [ann, bob]
            .map(|child| scope.spawn(|| send_last_lines_and_wait(child, "commit\n")))
            .map(|it| it.join().ok()?.ok())
    });
    let [Some(ann), Some(bob)] = outputs else {
        anyhow::bail!("a shell has failed");
    };
    let ((winner, won), (loser, lost)) = if ann.exit_code == Some(0) {
        (("ann", ann), ("bob", bob))
    } else {
        (("bob", bob), ("ann", ann))
    };
    won.expect_success("Configuration 2 is committed")?;
    lost.expect_exit(
        EXIT_STALE_BASE_REVISION,
        &[
            &format!("config authority tenant {winner}"),
            &format!("{loser}     {winner}"),
            "'update'",
        ],
    )?;

    pair.wait_for_same_config()?;
    send_last_lines_and_wait(cay, "update mine\ncommit comment both\n")?
        .expect_success("Configuration 3 is committed")?;
    let text = pair.wait_for_same_config()?;
    ensure!(
        text.contains(&format!("tenant  {winner}")) && text.contains("tenant  cay"),
        "{text}"
    );
    run_shell(&pair, Side::A, &["show config history | grep both"])?.expect_success("uid ")?;
    run_shell(
        &pair,
        Side::A,
        &["rollback 2 dry-run", "rollback 2", "compare 1"],
    )?
    .expect_exit(
        0,
        &["delete config authority tenant cay", "1 to 4: 0 changes"],
    )?;

    let sides = [Side::A, Side::B].repeat(4);
    for (turn, side) in sides.iter().enumerate() {
        run_shell(
            &pair,
            *side,
            &[&format!("config authority tenant turn{turn}"), "commit"],
        )?
        .expect_success("is committed")?;
    }
    wait::until_true("an audit trail in the order of the commits", || {
        let mut audit = show_rows(&pair, Side::A, "events audit --rows all", "events")?;
        audit.retain(|it| text_at_pointer(it, "/message").contains("CommitConfig"));
        let nodes: Vec<_> = audit
            .iter()
            .map(|it| text_at_pointer(it, "/node"))
            .collect();
        ensure!(
            nodes.ends_with(
                &sides
                    .iter()
                    .map(|it| it.name().to_owned())
                    .collect::<Vec<_>>()
            ),
            "{nodes:?}"
        );
        Ok(true)
    })?;

    // Only node b can validate its own devices.
    let odd = [
        "config authority router pair node b device-interface lan interface-name lan7",
        "validate",
    ];
    run_shell(&pair, Side::A, &odd)?
        .expect_exit(EXIT_REFUSED, &["node b rejects the configuration", "lan7"])?;
    run_shell(&pair, Side::A, &[odd[0], "validate validate-local"])?
        .expect_exit(0, &["Interfaces: b:lan", "Nothing was committed"])?;
    pair.check_running()
}

pub(crate) fn unconfirmed_commit_is_rolled_back_by_the_surviving_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let (dies, left) = (active.other(), active);
    run_shell(
        &pair,
        dies,
        &["config authority tenant kept", "commit confirmed 10"],
    )?
    .expect_success("unless it is confirmed")?;
    let kept = pair.wait_for_same_config()?;
    run_shell(
        &pair,
        left,
        &["config authority tenant more", "commit confirmed 10"],
    )?
    .expect_exit(EXIT_REFUSED, &["is itself unconfirmed"])?;
    wait::until_true("an alarm about it", || {
        Ok(run_shell(&pair, left, &["show alarms"])?
            .text
            .contains("is rolled back"))
    })?;
    run_shell(&pair, left, &["confirm"])?.expect_success("Configuration 2 is confirmed")?;
    wait::until_true("the other node to know", || {
        Ok(run_shell(&pair, dies, &["show config history"])?
            .text
            .contains("confirmed"))
    })?;

    run_shell(
        &pair,
        dies,
        &["config authority tenant doomed", "commit confirmed 3s"],
    )?
    .expect_success("Configuration 3 is committed")?;
    pair.kill(Member::Node(dies))?;
    wait::until_true("the rollback", || {
        Ok(text_at_pointer(&pair.show(left, "config")?, "/revision") == "4")
    })?;
    ensure!(pair.running_config(left)? == kept);
    run_shell(&pair, left, &["show config history"])?
        .expect_exit(0, &["lapsed", "rollback of unconfirmed revision 3"])?;
    run_shell(&pair, left, &["confirm"])?
        .expect_exit(EXIT_REFUSED, &["is not awaiting confirmation"])?;
    pair.check_running()
}

/// Checks that commits stay atomic when a node is killed during 200 of them. Each writes its number at both ends of the
/// text, so a partial commit would show.
pub(crate) fn commits_stay_atomic_when_a_node_is_killed_during_200_commits(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let lines = |numbers: std::ops::Range<u32>| -> String {
        let one = |n| {
            format!(
                "config authority name n{n}\nconfig authority router pair peering-name n{n}\ncommit comment n{n}\n"
            )
        };
        numbers.map(one).collect()
    };
    let revision = |pair: &Pair| -> Result<u32> {
        Ok(text_at_pointer(&pair.show(active.other(), "config")?, "/revision").parse()?)
    };
    let typing = start_shell(&pair, active, &lines(2..202))?;
    wait::until_true("half of them", || Ok(revision(&pair)? >= 50))?;
    pair.kill(Member::Node(active))?;
    let acknowledged = send_last_lines_and_wait(typing, "")?
        .text
        .matches(" is committed")
        .count();

    ensure!(acknowledged < 200, "the node was killed too late");
    pair.start(Member::Node(active))?;
    pair.wait_until_ready()?;
    pair.wait_for_same_config()?;
    let reached = revision(&pair)?;
    ensure!(
        (acknowledged + 1..=acknowledged + 2).contains(&reached.try_into()?),
        "{acknowledged} were told, and {reached} runs"
    );
    send_last_lines_and_wait(
        start_shell(&pair, active.other(), "")?,
        &lines(reached + 1..202),
    )?
    .expect_exit(0, &[])?;
    let text = pair.wait_for_same_config()?;
    ensure!(
        text.matches("  n201\n").count() == 2 && revision(&pair)? == 201,
        "{text}"
    );
    let [a, b] = Side::BOTH.map(|side| show_rows(&pair, side, "config history", "commits"));
    let history = a?;
    ensure!(history == b?);
    ensure!(
        history.iter().all(|it| text_at_pointer(it, "/comment")
            == format!("n{}", text_at_pointer(it, "/revision"))),
        "{history:?}"
    );
    pair.check_running()
}

#[expect(clippy::too_many_lines, reason = "one scenario on one pair")]
pub(crate) fn roles_restrict_users_and_api_keys_and_no_secret_is_exposed(
    sandbox: &Sandbox,
) -> Result<()> {
    const CANARY_SECRET: &str = "canary-canary-canary-canary";
    let (mut pair, _) = Pair::launch(sandbox, router())?;
    let lines = format!(
        "create api-key watch\nset password ann\n{CANARY_SECRET}\n{CANARY_SECRET}\nconfig authority\npassword-policy deny 2\nsecurity s key 1 secret {CANARY_SECRET}\n\
         access-management\nrole tenants capability config-write\nrole tenants resource /authority/tenant\nexit\nuser ann role tenants\nexit\n\
         api-key watch user ann\napi-key watch scope provisioning\ncommit\n"
    );
    let too_short = format!(
        "config authority password-policy minimum-length 28\nset password ann\n{CANARY_SECRET}\n"
    );
    send_last_lines_and_wait(start_shell(&pair, Side::A, &too_short)?, "")?
        .expect_exit(EXIT_REFUSED, &["at least 28 characters"])?;
    let forgotten = "set password ann\nconfig authority tenant guest\ncommit\n";
    send_last_lines_and_wait(start_shell(&pair, Side::A, forgotten)?, "")?
        .expect_exit(EXIT_REFUSED, &["passwords do not match"])?;
    let made = send_last_lines_and_wait(start_shell(&pair, Side::A, &lines)?, "")?;
    made.expect_success("is committed")?;
    let key = made.text.lines().next().context("the key")?;
    pair.wait_for_same_config()?;
    let by = |who: &[(&str, &str)], lines: &[&str]| -> Result<CliOutput> {
        let mut command = pair.cli_command(&[&["shell"], lines, &["--socket"]].concat());
        Ok(command
            .arg(pair.api_socket(Side::B))
            .envs(who.iter().copied())
            .output()?
            .into())
    };
    let ann = |password| [("TANDEM_USER", "ann"), ("TANDEM_PASSWORD", password)];

    // The user's first commit must preserve the secrets hidden from her, or her second login would fail.
    for name in ["guest", "staff"] {
        by(
            &ann(CANARY_SECRET),
            &[&format!("config authority tenant {name}"), "commit"],
        )?
        .expect_success("is committed")?;
    }
    by(
        &ann(CANARY_SECRET),
        &["config authority name hers", "commit node a"],
    )?
    .expect_exit(EXIT_NOT_PERMITTED, &["outside of what you may change"])?;
    by(&ann(CANARY_SECRET), &["request ha switchover"])?
        .expect_exit(EXIT_NOT_PERMITTED, &["requires provisioning"])?;
    let watch = [("TANDEM_API_KEY", key)];
    by(&watch, &["show ha node a"])?.expect_success("Answered by a.pair")?;
    for line in [
        "show config",
        "show config node a",
        "show events audit",
        "request ha switchover",
    ] {
        by(&watch, &[line])?.expect_exit(EXIT_NOT_PERMITTED, &[])?;
    }
    for (password, why) in [
        ("guess", "wrong user name or password"),
        ("guess", "wrong user name or password"),
        (CANARY_SECRET, "locked out"),
    ] {
        by(&ann(password), &["show ha"])?.expect_exit(EXIT_NOT_PERMITTED, &[why])?;
    }

    wait::until_true("the audit trail on the other node", || {
        let trail = show_rows(&pair, Side::A, "events audit", "events")?;
        let has = |by: &str, what: &str| {
            trail.iter().any(|it| {
                text_at_pointer(it, "/by").contains(by)
                    && text_at_pointer(it, "/message").contains(what)
            })
        };
        Ok(has("ann (uid", "committed, revision 4")
            && has("at node b", "outside")
            && has("key watch", "Switchover failed")
            && has("uid", "Login as ann failed: wrong user name or password")
            && has("ann", "is locked out for 1800 s"))
    })?;
    let everything = run_shell(
        &pair,
        Side::A,
        &[
            "show config",
            "show config candidate | json",
            "compare 1",
            "show events rows all | json",
            "rollback 3 dry-run",
        ],
    )?;
    everything.expect_success("secret  (hidden)")?;
    let logs = Side::BOTH
        .map(|side| pair.log_tail(Member::Node(side), 10_000))
        .concat();
    for secret in [CANARY_SECRET, key, "$argon2id$", "sha256:"] {
        ensure!(
            !everything.text.contains(secret) && !logs.contains(secret),
            "{secret} has come out"
        );
    }
    pair.check_running()
}
