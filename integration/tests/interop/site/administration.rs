//! An administrator works on the site while its active node fails.

use anyhow::{Context as _, Result, ensure};
use integration::reply::string_field;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::json;

use super::faults::NodeFault;
use super::layout::{SiteLayout, SiteSpec};
use super::run::{STEP_TIMEOUT, SiteRun};
use crate::gateway::run_on_host;

const API_URL: &str = "https://192.0.2.1/api/v1";

/// Runs a CLI command that must end as `succeeds` says and print `text`.
fn expect_cli(
    run: &SiteRun<'_>,
    (side, words): (Side, &[&str]),
    (succeeds, text): (bool, &str),
) -> Result<String> {
    let (succeeded, output) = run.cluster.run_cli(side, words)?;
    ensure!(
        succeeded == succeeds && output.contains(text),
        "{words:?}: {output}"
    );
    Ok(output)
}

/// Calls the API at the shared address from a LAN host.
fn curl(run: &SiteRun<'_>, arguments: &str) -> Result<String> {
    let topology = &run.cluster.topology;
    let trusted = topology.directory.join("tandem.crt");
    let options = format!("-gs -m 5 --noproxy * --cacert {}", trusted.display());
    let host = &topology.first_lan()?.static_host;
    run_on_host(host, &format!("curl {options} {arguments}"))
}

/// Waits for the HTTP status of a request with `token`.
fn status_with(run: &mut SiteRun<'_>, token: &str) -> Result<String> {
    let arguments = format!("-o /dev/null -w %{{http_code}} --oauth2-bearer {token} {API_URL}/ha");
    run.check_invariants_until("an HTTPS reply", STEP_TIMEOUT, |run| {
        curl(run, &arguments).ok()
    })
}

/// Creates the administrator, and returns the tokens of two logins.
fn log_in_twice(run: &mut SiteRun<'_>, side: Side) -> Result<[String; 2]> {
    let words = ["create-admin", "--interface", "lan"];
    let created = expect_cli(run, (side, &words), (true, "Password: "))?;
    let mut lines = created.lines();
    let password = lines.find_map(|it| it.strip_prefix("Password: "));
    let body = json!({ "user": "admin", "password": password.context("no password")? });
    let words = ["show", "certificate", "--pem"];
    let trusted = expect_cli(run, (side, &words), (true, "BEGIN CERTIFICATE"))?;
    std::fs::write(run.cluster.topology.directory.join("tandem.crt"), trusted)?;
    let mut log_in = || {
        run.check_invariants_until("a login", STEP_TIMEOUT, |run| {
            let reply = curl(run, &format!("-f -d {body} {API_URL}/login")).ok()?;
            Some(string_field(&reply.parse().ok()?, "token"))
        })
    };
    Ok([log_in()?, log_in()?])
}

/// Adds a network and a port forward by REST, and removes them in the shell, in four commits.
fn add_and_delete_objects(run: &SiteRun<'_>, side: Side, token: &str) -> Result<()> {
    let text = || {
        Ok::<_, anyhow::Error>(string_field(
            &curl(run, &format!("-f --oauth2-bearer {token} {API_URL}/config"))?.parse()?,
            "text",
        ))
    };
    let before = text()?;
    let objects = [
        (
            "network",
            json!({ "vlan": "3999", "address": "198.19.239.1/24", "ipv6": "false" }),
        ),
        (
            "port-forward",
            json!({ "public-port": "2299", "server": "198.19.239.9" }),
        ),
    ];
    for (kind, fields) in &objects {
        let body = json!({ "kind": kind, "name": "spare-object", "fields": fields });
        for is_changed in [true, false] {
            let reply = curl(
                run,
                &format!("-m 30 -X PUT -d {body} --oauth2-bearer {token} {API_URL}/objects"),
            )?;
            ensure!(
                reply.parse::<serde_json::Value>()?.get("changed") == Some(&json!(is_changed)),
                "{reply}"
            );
        }
    }
    for (kind, _) in objects.iter().rev() {
        expect_cli(
            run,
            (
                side,
                &["shell", &format!("remove {kind} spare-object"), "commit"],
            ),
            (true, ""),
        )?;
    }
    ensure!(text()? == before, "the objects have left something behind");
    Ok(())
}

pub(super) fn logout_revocation_and_timed_commit_hold_through_a_takeover(
    sandbox: &Sandbox,
) -> Result<()> {
    let site = SiteSpec::new(SiteLayout::Extended).with_witness();
    SiteRun::build_and_run(sandbox, site, |run| {
        let active = run.await_ha_status_protected()?;
        let [ended, kept] = log_in_twice(run, active)?;
        curl(
            run,
            &format!("-f -X POST --oauth2-bearer {ended} {API_URL}/logout"),
        )?;
        let timed = ["shell", "set tenant spare", "commit confirmed 10"];
        expect_cli(run, (active, &timed), (true, ""))?;

        let fault = run.kill_active_and_expect_no_loss(active, NodeFault::PowerCut)?;
        let survivor = active.other();
        ensure!(status_with(run, &kept)? == "200");
        ensure!(status_with(run, &ended)? == "401");
        let revoke = ["shell", "delete access-management user admin", "commit"];
        expect_cli(run, (survivor, &revoke), (false, "is itself unconfirmed"))?;
        let confirm = ["configure", "confirm"];
        let other = [&confirm[..], &["1"]].concat();
        expect_cli(run, (survivor, &other), (false, "nothing was confirmed"))?;
        expect_cli(run, (survivor, &confirm), (true, ""))?;
        add_and_delete_objects(run, survivor, &kept)?;
        expect_cli(run, (survivor, &revoke), (true, ""))?;

        run.repair(fault)?;
        run.await_recovery()?;
        let rollback = ["configure", "rollback", "6"];
        expect_cli(run, (active, &rollback), (true, "user admin stays deleted"))?;
        ensure!(status_with(run, &kept)? == "401");
        run.await_recovery().map(drop)
    })
}
