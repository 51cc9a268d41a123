//! The diagnostic calls over REST: roles, the audit trail and secrets.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, api, wait};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::{Value, json};

use crate::TANDEM_BINARY;
use crate::gateway::run_on_host;

const API_KEY: &str = "capture-test-key";
const API_KEY_HASH: &str = "eb0679476865473e12938f3a41c0240c7a73c4865f496c7d5aab6acbbc71043a";
const CANARY_SECRET: &str = "canary-7c1f0e5b9d3a4c6e8f2b1a09";

fn post_expecting_status(pair: &Pair, path: &str, body: &Value, status: &str) -> Result<Value> {
    let mut curl = Command::new("curl");
    curl.args([
        "-sS",
        "--noproxy",
        "*",
        "-w",
        "\n%{http_code}",
        "--oauth2-bearer",
        API_KEY,
        "--json",
        &body.to_string(),
        "--cacert",
    ])
    .arg(api::certificate_path(pair, Side::A))
    .arg(format!(
        "https://{}:{}/api/v1/{path}",
        Side::A.switched_ha_address(),
        api::API_PORT
    ))
    .stdout(Stdio::piped());
    let text = String::from_utf8(pair.network.witness.spawn(curl)?.wait_with_output()?.stdout)?;
    let reply = text
        .strip_suffix(status)
        .with_context(|| format!("{path}: expected {status} in {text}"))?;
    Ok(serde_json::from_str(reply)?)
}

pub(super) fn diagnostic_rest_calls_enforce_roles_and_support_bundle_has_no_secrets(
    sandbox: &Sandbox,
) -> Result<()> {
    let access = [
        "role all capability config-read",
        "role all capability config-write",
        "role all capability provisioning",
        "user ops role all",
        "api-key k user ops",
        "api-key k scope config-read",
        &format!("api-key k key-hash sha256:{API_KEY_HASH}"),
    ]
    .map(|it| format!("access-management {it}"));
    let pair = api::start_pair_serving_api(sandbox, TANDEM_BINARY, &access)?;
    let commit = |line: &str| {
        pair.commit_settings(Side::A, &[line])
            .and_then(|()| pair.wait_for_same_config())
    };
    commit(&format!("security s key 1 secret {CANARY_SECRET}"))?;
    let empty = json!({});
    for path in [
        "ping",
        "service-ping",
        "traceroute",
        "neighbors/clear",
        "capture",
    ] {
        post_expecting_status(&pair, path, &empty, "403")?;
    }
    ensure!(
        string_field(
            &post_expecting_status(&pair, "system/support-bundle", &empty, "200")?,
            "data"
        )
        .starts_with("H4sI")
    );

    commit("access-management api-key k scope provisioning")?;
    let ping = json!({ "destination": "192.0.2.100", "count": 1, "timeout_ms": 10_000 });
    let reply = post_expecting_status(&pair, "ping?node=b", &ping, "200")?;
    ensure!(
        string_field(&reply, "node") == "b" && reply.get("received") == Some(&json!(1)),
        "{reply}"
    );
    post_expecting_status(&pair, "capture", &empty, "403")?;
    post_expecting_status(&pair, "capture/read", &empty, "403")?;

    commit("access-management api-key k scope config-write")?;
    capture_and_check_audit(&pair, &ping)?;
    check_support_bundle(&pair)
}

fn check_support_bundle(pair: &Pair) -> Result<()> {
    let file = format!("{}/bundle.tar.gz", pair.directory().display());
    pair.expect_cli(
        Side::A,
        &format!("save tech-support-info {file}"),
        0,
        &["Saved"],
    )?;
    let names = run_on_host(&pair.network.client, &format!("tar tzf {file}"))?;
    ensure!(
        names.contains("/ha.json") && !names.contains("json.error"),
        "{names}"
    );
    let text = run_on_host(&pair.network.client, &format!("tar xzOf {file}"))?;
    ensure!(text.contains("(hidden)") && text.contains("StartCapture"));
    for secret in [API_KEY, API_KEY_HASH, CANARY_SECRET, "PRIVATE KEY"] {
        ensure!(!text.contains(secret), "the bundle contains {secret}");
    }
    Ok(())
}

fn capture_and_check_audit(pair: &Pair, ping: &Value) -> Result<()> {
    let id = string_field(
        &post_expecting_status(
            pair,
            "capture",
            &json!({ "filter": "icmp", "count": 2 }),
            "200",
        )?,
        "id",
    );
    post_expecting_status(pair, "ping", ping, "200")?;
    wait::until_true("the request and the reply", || {
        Ok(string_field(
            &post_expecting_status(pair, "capture/read", &json!({ "id": id }), "200")?,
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
