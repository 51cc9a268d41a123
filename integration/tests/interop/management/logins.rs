//! Logouts and the audit trail across restarts.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::Pair;
use integration::reply::{array_field, string_field};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::json;

use super::certificates::{WebSocketSession, curl, save_trusted};
use super::start_pair;

const API_URL: &str = "https://192.0.2.1/api/v1";

/// The HTTP status of `GET /ha` with `token`, at the own address of a node.
fn status_at(pair: &Pair, trusted: &Path, side: Side, token: &str) -> Result<String> {
    let url = format!("https://{}/api/v1/ha", side.lan_address());
    let options = "--no-fail -o /dev/null -w %{http_code} --oauth2-bearer";
    let status = curl(pair, trusted, &format!("{options} {token} {url}"))?;
    Ok(status.trim().to_owned())
}

pub(super) fn a_logout_holds_on_both_nodes_without_a_quorum_and_after_restarts(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox)?;
    let created = pair.run_cli(active, &["create-admin", "--interface", "lan"])?;
    let mut lines = created.text.lines();
    let password = lines.find_map(|it| it.strip_prefix("Password: "));
    let credentials = json!({ "user": "admin", "password": password.context("no password")? });
    let trusted = save_trusted(&pair, active, "tandem.crt")?;
    let log_in = || -> Result<String> {
        let reply = curl(
            &pair,
            &trusted,
            &format!("-d {credentials} {API_URL}/login"),
        )?;
        Ok(string_field(&reply.parse()?, "token"))
    };
    let (first, second, kept) = (log_in()?, log_in()?, log_in()?);
    let log_out = |pair: &Pair, token: &str| {
        curl(
            pair,
            &trusted,
            &format!("-X POST --oauth2-bearer {token} {API_URL}/logout"),
        )
    };

    let mut session = WebSocketSession::new(&trusted, &first)?;
    session.wait_for_node(&pair, active)?;
    log_out(&pair, &first)?;
    for side in Side::BOTH {
        ensure!(status_at(&pair, &trusted, side, &first)? == "401");
        ensure!(status_at(&pair, &trusted, side, &second)? == "200");
    }
    session.wait_for_end(&pair)?;

    pair.kill(Member::Node(active.other()))?;
    log_out(&pair, &second)?;
    pair.kill(Member::Node(active))?;
    for side in [active, active.other()] {
        pair.start(Member::Node(side))?;
        for (token, expected) in [(&second, "401"), (&first, "401"), (&kept, "200")] {
            let status = status_at(&pair, &trusted, side, token)?;
            ensure!(status == expected, "{side:?} answers {status} to {token}");
        }
    }
    Ok(())
}

pub(super) fn an_answered_call_stays_in_the_audit_trail_of_each_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox)?;
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    let count = |pair: &Pair, side| -> Result<usize> {
        let reply = integration::wait::until("the journal", || {
            let started = pair.show(side, "events system")?;
            let is_loaded = !array_field(&started, "events").is_empty();
            is_loaded
                .then(|| pair.show(side, "events audit"))
                .transpose()
        })?;
        let events = array_field(&reply, "events");
        let messages = events.iter().map(|it| string_field(it, "message"));
        Ok(messages.filter(|it| it.contains("ClearNeighbors")).count())
    };
    for _ in 0..5 {
        pair.run_cli(active, &["clear", "arp"])?
            .expect_exit(0, &[])?;
    }
    pair.kill(Member::Node(active))?;
    ensure!(count(&pair, active.other())? == 5, "the peer lacks entries");
    pair.kill(Member::Node(active.other()))?;
    pair.start(Member::Node(active))?;
    ensure!(count(&pair, active)? == 5, "the disk lacks entries");
    Ok(())
}
