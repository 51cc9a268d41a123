//! The REST routes of traces, drops, hit counts and session deletion, with the capability that each needs.

use anyhow::{Result, ensure};
use integration::{api, wait};
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;

use crate::TANDEM_BINARY;
use crate::gateway::run_on_host;

pub(crate) const CASES: &[Case] = &[case!(each_rest_endpoint_requires_its_capability)];

/// Each capability, with the SHA-256 of its API key `lab-CAPABILITY`.
const API_KEY_HASHES: [(&str, &str); 3] = [
    (
        "config-read",
        "5612f71f495043515720924b37a29f89cc00ae9735e83c5639166dd232f7cdd6",
    ),
    (
        "config-write",
        "040b625f5a352e1e98f1341aa3741f1bf5a2f222ee5540a3859b1e6845e6535c",
    ),
    (
        "provisioning",
        "e3f6a00c8aecf1c176a1425ae469a4db99b2d2e9393dab7a7c8abe0c0ac4e5e5",
    ),
];

const TRACE_REQUEST: &str = r#"trace --json {"source":"192.0.2.9","destination":"203.0.113.10"}"#;
const CANDIDATE_TRACE_REQUEST: &str = r#"trace --json {"source":"192.0.2.9","destination":"203.0.113.10","edits":["authority\u0020service\u0020x\u0020address\u0020203.0.113.10"]}"#;
const DELETE_SESSIONS_REQUEST: &str = r#"sessions/delete --json {"all":true}"#;

/// REST test calls, each as the API key's capability, the request, the expected HTTP status and expected text in the
/// reply.
const REST_CALLS: &[[&str; 4]] = &[
    ["config-read", TRACE_REQUEST, "200", "allow lan"],
    ["provisioning", TRACE_REQUEST, "403", "config-read"],
    [
        "config-write",
        CANDIDATE_TRACE_REQUEST,
        "200",
        "access-denied",
    ],
    [
        "config-read",
        CANDIDATE_TRACE_REQUEST,
        "403",
        "config-write",
    ],
    ["config-read", "trace --json {}", "400", "address"],
    ["config-read", "services?name=internet", "200", "allow lan"],
    ["provisioning", "services", "403", "config-read"],
    ["config-read", "tenants", "200", "lan"],
    ["provisioning", "system/drops/recent", "200", "drops"],
    ["provisioning", "sessions/records", "200", "collectors"],
    ["provisioning", DELETE_SESSIONS_REQUEST, "200", "deleted"],
    [
        "config-write",
        DELETE_SESSIONS_REQUEST,
        "403",
        "provisioning",
    ],
];

fn each_rest_endpoint_requires_its_capability(sandbox: &Sandbox) -> Result<()> {
    let lines = API_KEY_HASHES.iter().flat_map(|(name, hash)| {
        [
            format!("role {name} capability {name}"),
            format!("user {name} role {name}"),
            format!("api-key {name} user {name}"),
            format!("api-key {name} scope {name}"),
            format!("api-key {name} key-hash sha256:{hash}"),
        ]
    });
    let lines: Vec<_> = lines.map(|it| format!("access-management {it}")).collect();
    let pair = api::start_pair_serving_api(sandbox, TANDEM_BINARY, &lines)?;
    let curl = format!(
        "curl -s --noproxy * -w %{{http_code}} --cacert {}",
        api::certificate_path(&pair, Side::A).display()
    );
    for [capability, request, status, part] in REST_CALLS {
        let line = format!(
            "{curl} --oauth2-bearer lab-{capability} https://{}:{}/api/v1/{request}",
            Side::A.switched_ha_address(),
            api::API_PORT
        );
        let reply = wait::until("a reply", || {
            run_on_host(&pair.network.witness, &line).map(Some)
        })?;
        ensure!(
            reply.ends_with(status) && reply.contains(part),
            "{capability} {request}: {reply}"
        );
    }
    wait::until("the audit record", || {
        pair.run_cli(Side::A, &["show", "events", "audit", "--json"])?
            .expect_success("Trace ICMP 192.0.2.9")
            .map(Some)
    })
}
