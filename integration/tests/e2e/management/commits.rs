//! Concurrent, confirmed and unauthorized commits, and commits during node failures.

use std::io::Write as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result, ensure};
use integration::consensus::Printed;
use integration::{Files, Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::{TANDEM, field, rows, shell};

const REFUSED: i32 = 1;
const NOT_PERMITTED: i32 = 4;
const STALE: i32 = 6;

/// A shell that has been typed `lines`, and waits for more.
fn begin(pair: &Pair, side: Side, lines: &str) -> Result<Child> {
    let mut command = pair.client(&["shell", "--socket"]);
    command
        .arg(pair.socket(side))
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

fn end(mut child: Child, lines: &str) -> Result<Printed> {
    child
        .stdin
        .take()
        .context("a pipe")?
        .write_all(lines.as_bytes())?;
    Ok(child.wait_with_output()?.into())
}

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn of_two_operators_one_wins_and_the_other_loses_nothing(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, _) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let edit = |side: Side, name: &str| -> Result<Child> {
        let file = pair.directory().join(name);
        let lines = format!(
            "config authority\nname {name}\ntenant {name}\ncompare | save {}\n",
            file.display()
        );
        let child = begin(&pair, side, &lines)?;
        wait::until_true("its candidate", || Ok(file.exists()))?;
        Ok(child)
    };
    let (ann, bob, cay) = (
        edit(Side::A, "ann")?,
        edit(Side::B, "bob")?,
        edit(Side::B, "cay")?,
    );
    let told = std::thread::scope(|scope| {
        [ann, bob]
            .map(|child| scope.spawn(|| end(child, "commit\n")))
            .map(|it| it.join().ok()?.ok())
    });
    let [Some(ann), Some(bob)] = told else {
        anyhow::bail!("a shell has failed");
    };
    let ((winner, won), (loser, lost)) = if ann.exit == Some(0) {
        (("ann", ann), ("bob", bob))
    } else {
        (("bob", bob), ("ann", ann))
    };
    won.did("Configuration 2 is committed")?;
    lost.is(
        STALE,
        &[
            &format!("config authority tenant {winner}"),
            &format!("{loser}     {winner}"),
            "'update'",
        ],
    )?;

    pair.both_run_the_same()?;
    end(cay, "update mine\ncommit comment both\n")?.did("Configuration 3 is committed")?;
    let text = pair.both_run_the_same()?;
    ensure!(
        text.contains(&format!("tenant  {winner}")) && text.contains("tenant  cay"),
        "{text}"
    );
    shell(&pair, Side::A, &["show config history | grep both"])?.did("uid ")?;
    shell(
        &pair,
        Side::A,
        &["rollback 2 dry-run", "rollback 2", "compare 1"],
    )?
    .is(
        0,
        &["delete config authority tenant cay", "1 to 4: 0 changes"],
    )?;

    let turns = [Side::A, Side::B].repeat(4);
    for (turn, side) in turns.iter().enumerate() {
        shell(
            &pair,
            *side,
            &[&format!("config authority tenant turn{turn}"), "commit"],
        )?
        .did("is committed")?;
    }
    wait::until_true("an audit trail in the order of the commits", || {
        let mut audit = rows(&pair, Side::A, "events audit --rows all", "events")?;
        audit.retain(|it| field(it, "/message").contains("CommitConfig"));
        let nodes: Vec<_> = audit.iter().map(|it| field(it, "/node")).collect();
        ensure!(
            nodes.ends_with(
                &turns
                    .iter()
                    .map(|it| it.name().to_owned())
                    .collect::<Vec<_>>()
            ),
            "{nodes:?}"
        );
        Ok(true)
    })?;

    // Only b can know which devices it has.
    let odd = [
        "config authority router pair node b device-interface lan interface-name lan7",
        "validate",
    ];
    shell(&pair, Side::A, &odd)?.is(REFUSED, &["node b rejects the configuration", "lan7"])?;
    shell(&pair, Side::A, &[odd[0], "validate validate-local"])?
        .is(0, &["Interfaces: b:lan", "Nothing was committed"])?;
    pair.check_running()
}

pub(crate) fn what_is_not_confirmed_is_rolled_back_by_whichever_node_is_left(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let (dies, left) = (active.other(), active);
    shell(
        &pair,
        dies,
        &["config authority tenant kept", "commit confirmed 10"],
    )?
    .did("unless it is confirmed")?;
    let kept = pair.both_run_the_same()?;
    shell(
        &pair,
        left,
        &["config authority tenant more", "commit confirmed 10"],
    )?
    .is(REFUSED, &["is itself unconfirmed"])?;
    wait::until_true("an alarm about it", || {
        Ok(shell(&pair, left, &["show alarms"])?
            .text
            .contains("is rolled back"))
    })?;
    shell(&pair, left, &["confirm"])?.did("Configuration 2 is confirmed")?;
    wait::until_true("the other node to know", || {
        Ok(shell(&pair, dies, &["show config history"])?
            .text
            .contains("confirmed"))
    })?;

    shell(
        &pair,
        dies,
        &["config authority tenant doomed", "commit confirmed 3s"],
    )?
    .did("Configuration 3 is committed")?;
    pair.kill(Member::Node(dies))?;
    wait::until_true("the rollback", || {
        Ok(field(&pair.show(left, "config")?, "/revision") == "4")
    })?;
    ensure!(pair.runs(left)? == kept);
    shell(&pair, left, &["show config history"])?
        .is(0, &["lapsed", "rollback of unconfirmed revision 3"])?;
    shell(&pair, left, &["confirm"])?.is(REFUSED, &["is not awaiting confirmation"])?;
    pair.check_running()
}

/// Each commit names its number twice, at both ends of the text.
pub(crate) fn a_node_that_is_killed_among_200_commits_has_all_or_none_of_each(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let lines = |numbers: std::ops::Range<u32>| -> String {
        let one = |n| {
            format!(
                "config authority name n{n}\nconfig authority router pair peering-name n{n}\ncommit comment n{n}\n"
            )
        };
        numbers.map(one).collect()
    };
    let revision = |pair: &Pair| -> Result<u32> {
        Ok(field(&pair.show(active.other(), "config")?, "/revision").parse()?)
    };
    let typing = begin(&pair, active, &lines(2..202))?;
    wait::until_true("half of them", || Ok(revision(&pair)? >= 50))?;
    pair.kill(Member::Node(active))?;
    let told = end(typing, "")?.text.matches(" is committed").count();

    ensure!(told < 200, "the node was killed too late");
    pair.start(Member::Node(active))?;
    pair.ready()?;
    pair.both_run_the_same()?;
    let reached = revision(&pair)?;
    ensure!(
        (told + 1..=told + 2).contains(&reached.try_into()?),
        "{told} were told, and {reached} runs"
    );
    end(begin(&pair, active.other(), "")?, &lines(reached + 1..202))?.is(0, &[])?;
    let text = pair.both_run_the_same()?;
    ensure!(
        text.matches("  n201\n").count() == 2 && revision(&pair)? == 201,
        "{text}"
    );
    let [a, b] = Side::BOTH.map(|side| rows(&pair, side, "config history", "commits"));
    let history = a?;
    ensure!(history == b?);
    ensure!(
        history
            .iter()
            .all(|it| field(it, "/comment") == format!("n{}", field(it, "/revision"))),
        "{history:?}"
    );
    pair.check_running()
}

#[expect(clippy::too_many_lines, reason = "one story on one pair")]
pub(crate) fn users_and_keys_may_what_their_roles_say_and_no_secret_comes_out(
    sandbox: &Sandbox,
) -> Result<()> {
    const CANARY: &str = "canary-canary-canary-canary";
    let (mut pair, _) = Pair::start_all(sandbox, TANDEM, Files::default())?;
    let lines = format!(
        "create api-key watch\nset password ann\n{CANARY}\n{CANARY}\nconfig authority\npassword-policy deny 2\nsecurity s key 1 secret {CANARY}\n\
         access-management\nrole tenants capability config-write\nrole tenants resource /authority/tenant\nexit\nuser ann role tenants\nexit\n\
         api-key watch user ann\napi-key watch scope provisioning\ncommit\n"
    );
    let too_short =
        format!("config authority password-policy minimum-length 28\nset password ann\n{CANARY}\n");
    end(begin(&pair, Side::A, &too_short)?, "")?.is(REFUSED, &["at least 28 characters"])?;
    let forgotten = "set password ann\nconfig authority tenant guest\ncommit\n";
    end(begin(&pair, Side::A, forgotten)?, "")?.is(REFUSED, &["passwords do not match"])?;
    let made = end(begin(&pair, Side::A, &lines)?, "")?;
    made.did("is committed")?;
    let key = made.text.lines().next().context("the key")?;
    pair.both_run_the_same()?;
    let by = |who: &[(&str, &str)], lines: &[&str]| -> Result<Printed> {
        let mut command = pair.client(&[&["shell"], lines, &["--socket"]].concat());
        Ok(command
            .arg(pair.socket(Side::B))
            .envs(who.iter().copied())
            .output()?
            .into())
    };
    let ann = |password| [("TANDEM_USER", "ann"), ("TANDEM_PASSWORD", password)];

    // Her commit keeps the secrets that she has never seen, or she could not make another.
    for name in ["guest", "staff"] {
        by(
            &ann(CANARY),
            &[&format!("config authority tenant {name}"), "commit"],
        )?
        .did("is committed")?;
    }
    by(
        &ann(CANARY),
        &["config authority name hers", "commit node a"],
    )?
    .is(NOT_PERMITTED, &["outside of what you may change"])?;
    by(&ann(CANARY), &["request ha switchover"])?.is(NOT_PERMITTED, &["requires provisioning"])?;
    let watch = [("TANDEM_API_KEY", key)];
    by(&watch, &["show ha node a"])?.did("Answered by a.pair")?;
    for line in [
        "show config",
        "show config node a",
        "show events audit",
        "request ha switchover",
    ] {
        by(&watch, &[line])?.is(NOT_PERMITTED, &[])?;
    }
    for (password, why) in [
        ("guess", "wrong user name or password"),
        ("guess", "wrong user name or password"),
        (CANARY, "locked out"),
    ] {
        by(&ann(password), &["show ha"])?.is(NOT_PERMITTED, &[why])?;
    }

    wait::until_true("the audit trail on the other node", || {
        let trail = rows(&pair, Side::A, "events audit", "events")?;
        let has = |by: &str, what: &str| {
            trail
                .iter()
                .any(|it| field(it, "/by").contains(by) && field(it, "/message").contains(what))
        };
        Ok(has("ann (uid", "committed, revision 4")
            && has("at node b", "outside")
            && has("key watch", "Switchover failed")
            && has("uid", "Login as ann failed: wrong user name or password")
            && has("ann", "is locked out for 1800 s"))
    })?;
    let everything = shell(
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
    everything.did("secret  (hidden)")?;
    let logs = Side::BOTH
        .map(|side| pair.last_words(Member::Node(side), 10_000))
        .concat();
    for secret in [CANARY, key, "$argon2id$", "sha256:"] {
        ensure!(
            !everything.text.contains(secret) && !logs.contains(secret),
            "{secret} has come out"
        );
    }
    pair.check_running()
}
