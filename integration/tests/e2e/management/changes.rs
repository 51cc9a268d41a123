//! A change does what was shown: confirmations, rollbacks, unchanged commits, comments and lost replies.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use integration::consensus::CliOutput;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};

use super::commits::{send_last_lines_and_wait, start_shell};
use super::{run_shell, text_at_pointer};
use crate::router;

const EXIT_REFUSED: i32 = 1;
const EXIT_NOT_PERMITTED: i32 = 4;
const EXIT_STALE_BASE_REVISION: i32 = 6;

fn revision(pair: &Pair, side: Side) -> Result<u64> {
    Ok(text_at_pointer(&pair.show(side, "config")?, "/revision").parse()?)
}

fn wait_for_revision(pair: &Pair, side: Side, wanted: u64) -> Result<()> {
    wait::until_true(&format!("revision {wanted}"), || {
        Ok(revision(pair, side)? == wanted)
    })
}

pub(crate) fn only_a_confirm_of_its_revision_keeps_a_timed_commit(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, side) = Pair::launch(sandbox, router())?;
    let late = start_shell(
        &pair,
        side,
        "config authority tenant first\ncommit confirmed 1s\n",
    )?;
    wait_for_revision(&pair, side, 3)?;
    run_shell(
        &pair,
        side,
        &["config authority tenant second", "commit confirmed 10"],
    )?
    .expect_success("tandem configure confirm 4")?;

    send_last_lines_and_wait(late, "confirm\n")?
        .expect_exit(EXIT_REFUSED, &["was not confirmed in time"])?;
    pair.run_cli(side, &["configure", "confirm", "2"])?
        .expect_exit(EXIT_REFUSED, &["nothing was confirmed; revision 4 by"])?;
    run_shell(
        &pair,
        side.other(),
        &["config authority tenant other", "commit"],
    )?
    .expect_exit(EXIT_REFUSED, &["'confirm 4'", "'rollback 1'"])?;
    run_shell(&pair, side, &["show config history"])?.expect_success("until ")?;

    run_shell(&pair, side, &["rollback 1", "show config history"])?.expect_success("superseded")?;
    run_shell(
        &pair,
        side,
        &[
            "config authority tenant third",
            "commit confirmed 10",
            "confirm 6",
        ],
    )?
    .expect_success("Configuration 6 is confirmed")?;
    pair.check_running()
}

pub(crate) fn rollbacks_revive_no_password_even_without_a_quorum(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, side) = Pair::launch(sandbox, router().quorum(QuorumMode::Freeze))?;
    let set_password = |pair: &Pair, password: &str, commit: &str| {
        let lines = format!(
            "set password ann\n{password}\n{password}\nconfig authority tenant {password}\n{commit}\n"
        );
        send_last_lines_and_wait(start_shell(pair, side, &lines)?, "")
    };
    let check_only_valid = |pair: &Pair, valid: &str, revoked: &str| -> Result<()> {
        for (password, exit) in [(valid, 0), (revoked, EXIT_NOT_PERMITTED)] {
            let mut command = pair.cli_command(&["show", "version", "--socket"]);
            command
                .arg(pair.api_socket(side))
                .envs([("TANDEM_USER", "ann"), ("TANDEM_PASSWORD", password)]);
            CliOutput::from(command.output()?).expect_exit(exit, &[])?;
        }
        ensure!(
            !pair.running_config(side)?.contains(valid),
            "the tenant is not rolled back"
        );
        Ok(())
    };
    let kept = "user ann keeps its current password-hash";
    set_password(&pair, "first-password", "commit")?.expect_success("user ann gains access")?;
    set_password(&pair, "second-password", "commit")?
        .expect_success("user ann changes: password-hash")?;
    run_shell(&pair, side, &["compare 2"])?.expect_success("user ann changes: password-hash")?;
    run_shell(&pair, side, &["rollback 1"])?.expect_success(kept)?;
    check_only_valid(&pair, "second-password", "first-password")?;

    set_password(&pair, "third-password", "commit confirmed 8s")?.expect_success(kept)?;
    pair.kill(Member::Node(side.other()))?;
    wait_for_revision(&pair, side, 4)?;
    check_only_valid(&pair, "third-password", "second-password")?;
    pair.start(Member::Node(side.other()))?;
    wait_for_revision(&pair, side, 6)?;
    check_only_valid(&pair, "third-password", "second-password")?;
    run_shell(&pair, side, &["show config history"])?.expect_success(kept)
}

pub(crate) fn comments_survive_edits_and_an_unchanged_file_makes_no_revision(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, side) = Pair::launch(sandbox, router())?;
    let rule = "config authority firewall rule 10";
    let text = pair.running_config(side)?
        + &format!("# Ticket 4711\n{rule} destination 198.51.100.8\n{rule} action drop\n");
    pair.commit(side, &text)?
        .expect_success("Configuration 2 is committed")?;
    run_shell(&pair, side, &["move firewall rule 10 to 20", "commit"])?
        .expect_success("is committed")?;
    pair.run_cli(side, &["create-admin"])?
        .expect_success("Password")?;
    let text = pair.wait_for_same_config()?;
    let mut from_comment = text
        .lines()
        .map(str::trim)
        .skip_while(|it| *it != "# Ticket 4711");
    ensure!(from_comment.nth(1) == Some("rule  20"), "{text}");

    for options in [&[][..], &["--confirmed", "1"]] {
        pair.commit_with_cli_options(side.other(), &text, options)?
            .expect_success("identical to revision 4")?;
    }
    pair.run_cli(side, &["create-admin"])?
        .expect_success("User")?;
    let json = pair.directory().join("site.json").display().to_string();
    run_shell(&pair, side, &[&format!("export config running {json}")])?.expect_exit(0, &[])?;
    pair.run_cli(side, &["configure", "commit", &json])?
        .expect_success("identical to revision 4")?;
    pair.commit(side, &text.replace("Ticket 4711", "Ticket 4712"))?
        .expect_success("Configuration 5 is committed")?;
    pair.check_running()
}

pub(crate) fn lost_reply_and_a_twin_commit_get_their_true_outcomes(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, side) = Pair::launch(sandbox, router())?;
    let (file, proxy) = (
        pair.directory().join("twin.conf"),
        pair.directory().join("lossy.sock"),
    );
    let text = pair.config_with_tenant("twin")?;
    std::fs::write(&file, &text)?;
    let listener = UnixListener::bind(&proxy)?;
    let socket = pair.api_socket(side);
    std::thread::spawn(move || relay_and_lose_the_first_outcome(&listener, &socket));

    let mut command = pair.cli_command(&[
        "configure",
        "commit",
        "--base",
        "1",
        "--confirmed",
        "10",
        "--socket",
    ]);
    CliOutput::from(command.arg(&proxy).arg(&file).output()?).expect_exit(
        0,
        &["Configuration 2 is committed", "unless it is confirmed"],
    )?;
    ensure!(HAS_LOST_A_REPLY.load(Ordering::SeqCst) && revision(&pair, side)? == 2);

    pair.commit_with_cli_options(side.other(), &text, &["--base", "1", "--confirmed", "10"])?
        .expect_exit(
            EXIT_STALE_BASE_REVISION,
            &["is not committed", "has your changes already"],
        )?;
    pair.check_running()
}

/// Each case has a process of its own.
static HAS_LOST_A_REPLY: AtomicBool = AtomicBool::new(false);

/// Relays connections to the API `socket`, and closes the first one that is about to report a commit.
fn relay_and_lose_the_first_outcome(listener: &UnixListener, socket: &Path) -> std::io::Result<()> {
    loop {
        let (mut client, mut node) = (listener.accept()?.0, UnixStream::connect(socket)?);
        let (mut requests, mut to_node) = (client.try_clone()?, node.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut requests, &mut to_node));
        std::thread::spawn(move || -> std::io::Result<()> {
            let mut buffer = [0; 4096];
            loop {
                let length = node.read(&mut buffer)?;
                let bytes = buffer.get(..length).unwrap_or_default();
                let is_outcome = String::from_utf8_lossy(bytes).contains("committed");
                if length == 0 || is_outcome && !HAS_LOST_A_REPLY.swap(true, Ordering::SeqCst) {
                    return client.shutdown(Shutdown::Both);
                }
                client.write_all(bytes)?;
            }
        });
    }
}
