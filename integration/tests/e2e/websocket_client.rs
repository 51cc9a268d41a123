//! The reference client against a running pair. API tests with other clients are in `interop/onlookers.rs`.

use anyhow::{Result, bail, ensure};
use client::{Client, Ended, News};
use integration::{Pair, api, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::json;

use crate::TANDEM_BINARY;

pub(crate) const CASES: &[Case] = &[case!(
    websocket_session_resumes_if_one_node_fails_and_starts_anew_if_both_fail
)];

fn websocket_session_resumes_if_one_node_fails_and_starts_anew_if_both_fail(
    sandbox: &Sandbox,
) -> Result<()> {
    let (key, hash) = access::new_key(&[7; 32]);
    let lines = [
        "role r capability config-read",
        "user u role r",
        "api-key k user u",
        "api-key k scope config-read",
        &format!("api-key k key-hash {hash}"),
    ];
    let mut pair = api::start_pair_serving_api(
        sandbox,
        TANDEM_BINARY,
        &lines.map(|it| format!("access-management {it}")),
    )?;
    // Either may have won the first election.
    let first = pair.wait_until_ready()?;
    let tls = tls_config_trusting_nodes(&pair)?;
    let (url, wanted) = (
        format!(
            "wss://{}:{}/api/v1/ws",
            first.switched_ha_address(),
            api::API_PORT
        ),
        json!([{ "channel": "config" }]),
    );
    let mut unauthenticated =
        TestClient::new(Client::new(&url, "guessed", wanted.clone(), tls.clone()))?;
    let refusal = unauthenticated
        .next_event(&pair)
        .err()
        .and_then(|error| error.downcast::<Ended>().ok());
    ensure!(
        matches!(refusal, Some(Ended::Refused(_))),
        "an unauthenticated client received {refusal:?}"
    );

    let client = || Client::new(&url, &key, wanted.clone(), tls.clone());
    let mut follower = TestClient::new(client())?;
    ensure!(follower.expect_new_session(&pair)? == first.name());
    check_recovery_after_switchovers(&pair, &mut follower, first)?;
    for (revision, side) in [(2, first), (3, first.other())] {
        wait::until_true("the other node to have the session", || {
            is_websocket_session_replicated(&pair, side)
        })?;
        pair.power_off(side)?;
        let tenant = format!("config authority tenant t{revision}");
        wait::until_true("a commit", || {
            Ok(pair
                .run_cli(side.other(), &["shell", &tenant, "commit"])?
                .exit_code
                == Some(0))
        })?;
        follower.expect_session_resumed_on(&pair, side.other(), revision)?;
        pair.power_on(side)?;
        pair.wait_until_ready()?;
    }
    check_new_session_after_full_restart(&mut pair, &mut follower)?;
    check_failover_without_resumption(&mut pair, TestClient::new(client())?, first)
}

/// Switches over from the `active` node and back, and checks that the client recovers its session each time.
fn check_recovery_after_switchovers(
    pair: &Pair,
    follower: &mut TestClient,
    active: Side,
) -> Result<()> {
    for side in [active, active.other()] {
        wait::until_true("the other node to have the session", || {
            is_websocket_session_replicated(pair, side)
        })?;
        // On a busy machine, the switchover may complete after the command has timed out.
        wait::until_true("a switchover", || {
            let output = pair.run_cli(side, &["request", "ha", "switchover", "--force"])?;
            let has_moved =
                output.exit_code == Some(0) || pair.ha_status(side.other())?.is_active();
            ensure!(has_moved, "node {} says: {}", side.name(), output.text);
            Ok(true)
        })?;
        loop {
            match follower.next_event(pair)? {
                News::Recovered { node, .. } if node == side.other().name() => break,
                News::Event(_) => {}
                news @ (News::Recovered { .. } | News::Begun { .. }) => {
                    bail!("after a switchover: {news:?}")
                }
            }
        }
    }
    Ok(())
}

/// Whether the one WebSocket session of `side` is fully replicated to its peer.
fn is_websocket_session_replicated(pair: &Pair, side: Side) -> Result<bool> {
    let figure = |side, path| anyhow::Ok(pair.show(side, path)?.pointer("/stats/0/value").cloned());
    Ok(
        figure(side.other(), "stats websocket sessions copies")? == Some(json!(1.0))
            && figure(side, "stats websocket sessions unreplicated")? == Some(json!(0.0)),
    )
}

/// Restarts both nodes, which loses the in-memory session, and checks that the client starts a new one.
fn check_new_session_after_full_restart(pair: &mut Pair, follower: &mut TestClient) -> Result<()> {
    let nodes = Side::BOTH.map(Member::Node);
    nodes.into_iter().try_for_each(|node| pair.kill(node))?;
    nodes.into_iter().try_for_each(|node| pair.start(node))?;
    pair.wait_until_ready()?;
    follower.expect_new_session(pair).map(drop)
}

fn check_failover_without_resumption(
    pair: &mut Pair,
    mut follower: TestClient,
    first: Side,
) -> Result<()> {
    let off = "config authority router pair system api session-recovery false";
    wait::until_true("a commit", || {
        Ok(pair.run_cli(first, &["shell", off, "commit"])?.exit_code == Some(0))
    })?;
    // Restart the node, so that the setting applies from its first client on.
    pair.kill(Member::Node(first))?;
    pair.start(Member::Node(first))?;
    pair.wait_until_ready()?;
    let node = wait::until("the API", || follower.expect_new_session(pair).map(Some))?;
    ensure!(node == first.name());
    pair.kill(Member::Node(first))?;
    ensure!(follower.expect_new_session(pair)? == first.other().name());
    Ok(())
}

fn tls_config_trusting_nodes(pair: &Pair) -> Result<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    for side in Side::BOTH {
        roots.add(CertificateDer::from_pem_file(api::certificate_path(
            pair, side,
        ))?)?;
    }
    Ok(
        rustls::ClientConfig::builder_with_provider(identity::crypto_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth(),
    )
}

/// The WebSocket client under test, running on the witness's host.
struct TestClient(tokio::runtime::Runtime, Client);

impl TestClient {
    fn new(client: Client) -> Result<Self> {
        Ok(Self(
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
            client,
        ))
    }

    fn next_event(&mut self, pair: &Pair) -> Result<News> {
        let Self(runtime, client) = self;
        Ok(pair.network.witness.run(|| {
            runtime
                .block_on(async { tokio::time::timeout(wait::WAIT_TIMEOUT, client.next()).await })
        })???)
    }

    /// Reads until a new session has delivered its snapshot, and returns the name of the serving node.
    fn expect_new_session(&mut self, pair: &Pair) -> Result<String> {
        let node = loop {
            match self.next_event(pair)? {
                News::Begun { node } => break node,
                News::Recovered { .. } => bail!("nobody can have had the session"),
                News::Event(_) => {}
            }
        };
        while !matches!(self.next_event(pair)?, News::Event(event) if event.get("snapshot").is_some())
        {
        }
        Ok(node)
    }

    /// Reads until the session has recovered at `side` and has delivered the event for `revision` exactly once.
    fn expect_session_resumed_on(&mut self, pair: &Pair, side: Side, revision: u64) -> Result<()> {
        let (mut is_back, mut received) = (false, 0);
        while !is_back || received == 0 {
            match self.next_event(pair)? {
                News::Begun { .. } => bail!("the session was lost"),
                News::Recovered { node, .. } => is_back = node == side.name(),
                News::Event(event) => {
                    let is_there = event.pointer("/data/node") == Some(&json!(side.name()));
                    received += u32::from(
                        is_there
                            && event
                                .to_string()
                                .contains(&format!("revision {revision} by")),
                    );
                }
            }
        }
        ensure!(
            received == 1,
            "it has heard {received} times of revision {revision}"
        );
        Ok(())
    }
}
