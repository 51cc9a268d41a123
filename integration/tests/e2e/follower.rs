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

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[case!(
    a_client_outlives_either_node_and_begins_anew_after_both
)];

fn a_client_outlives_either_node_and_begins_anew_after_both(sandbox: &Sandbox) -> Result<()> {
    let (key, hash) = access::new_key(&[7; 32]);
    let lines = [
        "role r capability config-read",
        "user u role r",
        "api-key k user u",
        "api-key k scope config-read",
        &format!("api-key k key-hash {hash}"),
    ];
    let mut pair = api::start(
        sandbox,
        TANDEM,
        &lines.map(|it| format!("access-management {it}")),
    )?;
    // Either may have won the first election.
    let first = pair.ready()?;
    let tls = trusting(&pair)?;
    let (url, wanted) = (
        format!("wss://{}:{}/api/v1/ws", first.ha0(), api::PORT),
        json!([{ "channel": "config" }]),
    );
    let mut stranger = Follower::new(Client::new(&url, "guessed", wanted.clone(), tls.clone()))?;
    let refusal = stranger
        .next(&pair)
        .err()
        .and_then(|error| error.downcast::<Ended>().ok());
    ensure!(
        matches!(refusal, Some(Ended::Refused(_))),
        "a stranger has got {refusal:?}"
    );

    let client = || Client::new(&url, &key, wanted.clone(), tls.clone());
    let mut follower = Follower::new(client())?;
    ensure!(follower.begins(&pair)? == first.name());
    follows_the_role(&pair, &mut follower, first)?;
    for (revision, side) in [(2, first), (3, first.other())] {
        wait::until_true("the other node to have the session", || {
            is_copied(&pair, side)
        })?;
        pair.fail(side)?;
        let tenant = format!("config authority tenant t{revision}");
        wait::until_true("a commit", || {
            Ok(pair.tell(side.other(), &["shell", &tenant, "commit"])?.exit == Some(0))
        })?;
        follower.finds(&pair, side.other(), revision)?;
        pair.network.plug_in(side)?;
        pair.start(Member::Node(side))?;
        pair.ready()?;
    }
    begins_anew(&mut pair, &mut follower)?;
    finds_the_other_node_without_a_token(&mut pair, Follower::new(client())?, first)
}

/// From the `active` node to the other one, and back.
fn follows_the_role(pair: &Pair, follower: &mut Follower, active: Side) -> Result<()> {
    for side in [active, active.other()] {
        wait::until_true("the other node to have the session", || {
            is_copied(pair, side)
        })?;
        // On a busy machine the role may be taken after the order has stopped waiting for that.
        wait::until_true("a switchover", || {
            let told = pair.tell(side, &["request", "ha", "switchover", "--force"])?;
            let has_moved = told.exit == Some(0) || pair.ha(side.other())?.is_active();
            ensure!(has_moved, "node {} says: {}", side.name(), told.text);
            Ok(true)
        })?;
        loop {
            match follower.next(pair)? {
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

/// Whether the other node has the one session of `side`.
fn is_copied(pair: &Pair, side: Side) -> Result<bool> {
    let figure = |side, path| anyhow::Ok(pair.show(side, path)?.pointer("/stats/0/value").cloned());
    Ok(
        figure(side.other(), "stats websocket sessions copies")? == Some(json!(1.0))
            && figure(side, "stats websocket sessions unreplicated")? == Some(json!(0.0)),
    )
}

/// Sessions are in memory only.
fn begins_anew(pair: &mut Pair, follower: &mut Follower) -> Result<()> {
    let nodes = Side::BOTH.map(Member::Node);
    nodes.into_iter().try_for_each(|node| pair.kill(node))?;
    nodes.into_iter().try_for_each(|node| pair.start(node))?;
    pair.ready()?;
    follower.begins(pair).map(drop)
}

fn finds_the_other_node_without_a_token(
    pair: &mut Pair,
    mut follower: Follower,
    first: Side,
) -> Result<()> {
    let off = "config authority router pair system api session-recovery false";
    wait::until_true("a commit", || {
        Ok(pair.tell(first, &["shell", off, "commit"])?.exit == Some(0))
    })?;
    // A node that starts with the setting has it from its first client on.
    pair.kill(Member::Node(first))?;
    pair.start(Member::Node(first))?;
    pair.ready()?;
    let node = wait::until("the API", || follower.begins(pair).map(Some))?;
    ensure!(node == first.name());
    pair.kill(Member::Node(first))?;
    ensure!(follower.begins(pair)? == first.other().name());
    Ok(())
}

fn trusting(pair: &Pair) -> Result<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    for side in Side::BOTH {
        roots.add(CertificateDer::from_pem_file(api::certificate(pair, side))?)?;
    }
    Ok(rustls::ClientConfig::builder()
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// The client, on the witness's host.
struct Follower(tokio::runtime::Runtime, Client);

impl Follower {
    fn new(client: Client) -> Result<Self> {
        Ok(Self(
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
            client,
        ))
    }

    fn next(&mut self, pair: &Pair) -> Result<News> {
        let Self(runtime, client) = self;
        Ok(pair.network.witness.run(|| {
            runtime
                .block_on(async { tokio::time::timeout(wait::WAIT_TIMEOUT, client.next()).await })
        })???)
    }

    /// Reads until a new session has its snapshot; at which node.
    fn begins(&mut self, pair: &Pair) -> Result<String> {
        let node = loop {
            match self.next(pair)? {
                News::Begun { node } => break node,
                News::Recovered { .. } => bail!("nobody can have had the session"),
                News::Event(_) => {}
            }
        };
        while !matches!(self.next(pair)?, News::Event(event) if event.get("snapshot").is_some()) {}
        Ok(node)
    }

    /// Reads until it has recovered at `side`, and has heard once from there of the `revision` that was made while it was away.
    fn finds(&mut self, pair: &Pair, side: Side, revision: u64) -> Result<()> {
        let (mut is_back, mut heard) = (false, 0);
        while !is_back || heard == 0 {
            match self.next(pair)? {
                News::Begun { .. } => bail!("the session was lost"),
                News::Recovered { node, .. } => is_back = node == side.name(),
                News::Event(event) => {
                    let is_there = event.pointer("/data/node") == Some(&json!(side.name()));
                    heard += u32::from(
                        is_there
                            && event
                                .to_string()
                                .contains(&format!("revision {revision} by")),
                    );
                }
            }
        }
        ensure!(
            heard == 1,
            "it has heard {heard} times of revision {revision}"
        );
        Ok(())
    }
}
