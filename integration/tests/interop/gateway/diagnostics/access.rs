//! The diagnostic calls over REST: roles, the audit trail and secrets.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, api, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::{Value, json};

use super::expect;
use crate::TANDEM;
use crate::gateway::run;

const KEY: &str = "capture-test-key";
const KEY_HASH: &str = "eb0679476865473e12938f3a41c0240c7a73c4865f496c7d5aab6acbbc71043a";
const SECRET: &str = "canary-7c1f0e5b9d3a4c6e8f2b1a09";

fn post(pair: &Pair, path: &str, body: &Value, status: &str) -> Result<Value> {
    let mut curl = Command::new("curl");
    curl.args([
        "-sS",
        "--noproxy",
        "*",
        "-w",
        "\n%{http_code}",
        "--oauth2-bearer",
        KEY,
        "--json",
        &body.to_string(),
        "--cacert",
    ])
    .arg(api::certificate(pair, Side::A))
    .arg(format!(
        "https://{}:{}/api/v1/{path}",
        Side::A.ha0(),
        api::PORT
    ))
    .stdout(Stdio::piped());
    let text = String::from_utf8(pair.network.witness.spawn(curl)?.wait_with_output()?.stdout)?;
    let reply = text
        .strip_suffix(status)
        .with_context(|| format!("{path}: expected {status} in {text}"))?;
    Ok(serde_json::from_str(reply)?)
}

pub(super) fn rest_calls_follow_roles_and_the_bundle_has_no_secret(
    sandbox: &Sandbox,
) -> Result<()> {
    let access = [
        "role all capability config-read",
        "role all capability config-write",
        "role all capability provisioning",
        "user ops role all",
        "api-key k user ops",
        "api-key k scope config-read",
        &format!("api-key k key-hash sha256:{KEY_HASH}"),
    ]
    .map(|it| format!("access-management {it}"));
    let pair = api::start(sandbox, TANDEM, &access)?;
    let commit = |line: &str| {
        pair.configure(Side::A, &[line])
            .and_then(|()| pair.wait_for_same_config())
    };
    commit(&format!("security s key 1 secret {SECRET}"))?;
    let empty = json!({});
    for path in [
        "ping",
        "service-ping",
        "traceroute",
        "neighbors/clear",
        "capture",
    ] {
        post(&pair, path, &empty, "403")?;
    }
    ensure!(
        string_field(
            &post(&pair, "system/support-bundle", &empty, "200")?,
            "data"
        )
        .starts_with("H4sI")
    );

    commit("access-management api-key k scope provisioning")?;
    let ping = json!({ "destination": "192.0.2.100", "count": 1, "timeout_ms": 10_000 });
    let reply = post(&pair, "ping?node=b", &ping, "200")?;
    ensure!(
        string_field(&reply, "node") == "b" && reply.get("received") == Some(&json!(1)),
        "{reply}"
    );
    post(&pair, "capture", &empty, "403")?;
    post(&pair, "capture/read", &empty, "403")?;

    commit("access-management api-key k scope config-write")?;
    capture_and_check_audit(&pair, &ping)?;
    check_bundle(&pair)
}

fn check_bundle(pair: &Pair) -> Result<()> {
    let file = format!("{}/bundle.tar.gz", pair.directory().display());
    expect(
        pair,
        Side::A,
        &format!("save tech-support-info {file}"),
        0,
        &["Saved"],
    )?;
    let names = run(&pair.network.client, &format!("tar tzf {file}"))?;
    ensure!(
        names.contains("/ha.json") && !names.contains("json.error"),
        "{names}"
    );
    let text = run(&pair.network.client, &format!("tar xzOf {file}"))?;
    ensure!(text.contains("(hidden)") && text.contains("StartCapture"));
    for secret in [KEY, KEY_HASH, SECRET, "PRIVATE KEY"] {
        ensure!(!text.contains(secret), "the bundle contains {secret}");
    }
    Ok(())
}

fn capture_and_check_audit(pair: &Pair, ping: &Value) -> Result<()> {
    let id = string_field(
        &post(
            pair,
            "capture",
            &json!({ "filter": "icmp", "count": 2 }),
            "200",
        )?,
        "id",
    );
    post(pair, "ping", ping, "200")?;
    wait::until_true("the request and the reply", || {
        Ok(string_field(
            &post(pair, "capture/read", &json!({ "id": id }), "200")?,
            "ended_by",
        ) == "count")
    })?;
    let audited = [
        "StartCapture count=2",
        "icmp",
        "Ping count=1",
        "CreateSupportBundle",
        "not authorized",
    ];
    wait::until_true("the audit records", || {
        pair.run_cli(Side::A, &["show", "events", "audit", "--json"])?
            .expect_exit(0, &audited)
            .map(|()| true)
    })?;
    Ok(())
}
