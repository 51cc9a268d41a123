//! The HTTPS certificates, as curl, OpenSSL and the client library judge them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::News;
use identity::Certificate;
use integration::reply::string_field;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::{Value, json};

use super::{LAN, start_pair};
use crate::gateway::run_on_host;

const SHARED_URL: &str = "https://192.0.2.1";
const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// Repeats curl on the LAN until it succeeds with only the certificates in `trusted`.
pub(super) fn curl(pair: &Pair, trusted: &Path, arguments: &str) -> Result<String> {
    let line = format!(
        "curl -gsf -m 5 --noproxy * --cacert {} {arguments}",
        trusted.display()
    );
    wait::until("an HTTPS reply", || {
        run_on_host(&pair.network.client, &line).map(Some)
    })
}

fn served_chain(pair: &Pair, trusted: &Path) -> Result<Vec<Certificate>> {
    let text = curl(
        pair,
        trusted,
        &format!("-o /dev/null -w %{{certs}} {SHARED_URL}/"),
    )?;
    let chain = Certificate::all_from_pem(text.as_bytes())?;
    ensure!(!chain.is_empty(), "{text}");
    Ok(chain)
}

pub(super) fn save_trusted(pair: &Pair, side: Side, name: &str) -> Result<PathBuf> {
    let (file, output) = (
        pair.directory().join(name),
        pair.run_cli(side, &["show", "certificate", "--pem"])?,
    );
    output.expect_success("BEGIN CERTIFICATE")?;
    std::fs::write(&file, output.text)?;
    Ok(file)
}

pub(super) fn one_trusted_file_and_one_login_survive_commits_a_failover_and_a_lone_start(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox)?;
    let created = pair.run_cli(active, &["create-admin", "--interface", "lan"])?;
    created.expect_success("tandem show certificate --pem")?;
    let password = created
        .text
        .lines()
        .find_map(|it| it.strip_prefix("Password: "))
        .context("no password")?;
    let trusted = save_trusted(&pair, active, "tandem.crt")?;
    let login = json!({ "user": "admin", "password": password });
    let reply: Value = serde_json::from_str(&curl(
        &pair,
        &trusted,
        &format!("-d {login} {SHARED_URL}/api/v1/login"),
    )?)?;
    let token = string_field(&reply, "token");
    for side in Side::BOTH {
        curl(
            &pair,
            &trusted,
            &format!(
                "--oauth2-bearer {token} https://{}/api/v1/clients",
                side.lan_address()
            ),
        )?;
    }
    expect_no_other_site_verifies(&pair, &trusted)?;

    let [address, policy] = [
        "address 2001:db8:1::1 prefix-length 64",
        "host-service web access-policy lan permission allow",
    ]
    .map(|it| format!("{LAN} {it}"));
    pair.commit_settings(active, &[&address, &policy])?;
    let extended = save_trusted(&pair, active.other(), "extended.crt")?;
    ensure!(
        curl(&pair, &extended, "https://[2001:db8:1::1]/tandem.crt")?.contains("BEGIN CERTIFICATE")
    );
    wait::until_true("the nodes to agree", || {
        let [a, b] = Side::BOTH.map(|side| pair.show(side, "certificate"));
        Ok(string_field(&a?, "trust_sha256") == string_field(&b?, "trust_sha256"))
    })?;

    // A browser in which the warning was accepted needs exactly the same chain again.
    let accepted = served_chain(&pair, &trusted)?;
    let mut session = WebSocketSession::new(&trusted, &token)?;
    session.wait_for_node(&pair, active)?;
    pair.wait_for_ha_verdict(active, "protected")?;
    pair.power_off(active)?;
    ensure!(served_chain(&pair, &trusted)? == accepted);
    session.wait_for_node(&pair, active.other())?;
    pair.kill(Member::Node(active.other()))?;
    pair.start(Member::Node(active.other()))?;
    ensure!(served_chain(&pair, &trusted)? == accepted);
    curl(
        &pair,
        &trusted,
        &format!("--oauth2-bearer {token} {SHARED_URL}/api/v1/firewall/reachability"),
    )
    .map(drop)
}

/// Signs certificates with the key of the lab pair's web CA. Only the one for the router's address may verify.
fn expect_no_other_site_verifies(pair: &Pair, trusted: &Path) -> Result<()> {
    let paths = ["web-ca-key.pem", "signed.pem"].map(|it| pair.directory().join(it));
    let home = pair.member_dir(Member::Node(Side::A));
    let cluster_key = std::fs::read_to_string(home.join("identity/ca-key.pem"))?;
    let web_key = identity::web_authority_key_pem(&cluster_key).context("no CA key")?;
    std::fs::write(pair.directory().join("web-ca-key.pem"), web_key)?;
    let [web, members] = [trusted, &home.join("identity/ca.pem")].map(|it| {
        let line = format!("openssl x509 -noout -pubkey -in {}", it.display());
        run_on_host(&pair.network.client, &line)
    });
    ensure!(web? != members?, "the web CA has the cluster CA's key");
    let ([key, file], trusted, host) = (
        paths.each_ref().map(|it| it.display()),
        trusted.display(),
        &pair.network.client,
    );
    for (names, expected) in [
        ("/CN=site -addext subjectAltName=IP:192.0.2.1", true),
        ("/CN=site -addext subjectAltName=IP:192.0.2.80", false),
        ("/CN=site -addext subjectAltName=IP:2001:db8::80", false),
        ("/CN=site -addext subjectAltName=DNS:www.example.com", false),
        ("/CN=www.example.com", false),
    ] {
        run_on_host(
            host,
            &format!(
                "openssl req -x509 {NEW_KEY} -keyout /dev/null -CA {trusted} -CAkey {key} -out {file} -subj {names}"
            ),
        )?;
        let verified = run_on_host(host, &format!("openssl verify -CAfile {trusted} {file}"));
        ensure!(verified.is_ok() == expected, "{names}: {verified:?}");
    }
    Ok(())
}

/// A session of the client library at the shared address.
pub(super) struct WebSocketSession(client::Client, tokio::runtime::Runtime);

impl WebSocketSession {
    pub(super) fn new(trusted: &Path, token: &str) -> Result<Self> {
        let mut roots = rustls::RootCertStore::empty();
        for certificate in Certificate::all_from_pem(&std::fs::read(trusted)?)? {
            roots.add(certificate.der().clone())?;
        }
        let tls = rustls::ClientConfig::builder_with_provider(identity::crypto_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let client = client::Client::new(
            "wss://192.0.2.1/api/v1/ws",
            token,
            json!([{ "channel": "alarms" }]),
            tls,
        );
        Ok(Self(
            client,
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
        ))
    }

    pub(super) fn wait_for_node(&mut self, pair: &Pair, side: Side) -> Result<()> {
        let Self(client, runtime) = self;
        let served = async {
            while !matches!(client.next().await?, News::Begun { node } | News::Recovered { node, .. } if node == side.name())
            {
            }
            Ok(())
        };
        let limited = async { tokio::time::timeout(Duration::from_mins(1), served).await };
        pair.network.client.run(|| runtime.block_on(limited))??
    }

    /// Waits until the router ends the session for good.
    pub(super) fn wait_for_end(&mut self, pair: &Pair) -> Result<()> {
        let Self(client, runtime) = self;
        let ended = async { while client.next().await.is_ok() {} };
        let limited = async { tokio::time::timeout(Duration::from_secs(20), ended).await };
        Ok(pair.network.client.run(|| runtime.block_on(limited))??)
    }
}

pub(super) fn a_pinned_or_supplied_certificate_is_served_and_its_expiry_raises_an_alarm(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    let data = pair.member_dir(Member::Node(active)).join("data");
    let install = |name: &str| -> Result<PathBuf> {
        let line = format!(
            "openssl req -x509 {NEW_KEY} -keyout - -subj /CN={name} -addext subjectAltName=IP:192.0.2.1"
        );
        let (pem, copy) = (
            run_on_host(&pair.network.client, &line)?,
            pair.directory().join(name),
        );
        std::fs::write(data.join(name), &pem)?;
        std::fs::write(&copy, pem)?;
        Ok(copy)
    };
    // The certificate that a node once generated for itself is served only after it is renamed to `api.pem`.
    let pinned = install("api-127.0.0.1.pem")?;
    pair.run_cli(active, &["create-admin", "--interface", "lan"])?
        .expect_success("tandem show certificate --pem")?;
    served_chain(&pair, &save_trusted(&pair, active.other(), "tandem.crt")?)?;
    std::fs::rename(data.join("api-127.0.0.1.pem"), data.join("api.pem"))?;
    served_chain(&pair, &pinned)?;
    served_chain(&pair, &install("api.pem")?)?;

    let (mut expired, key) = (
        rcgen::CertificateParams::default(),
        rcgen::KeyPair::generate()?,
    );
    expired.not_after = rcgen::date_time_ymd(2025, 1, 1);
    std::fs::write(
        data.join("api.pem"),
        key.serialize_pem() + &expired.self_signed(&key)?.pem(),
    )?;
    pair.wait_for_alarm(active.other(), "api-certificate")
        .map(drop)
}
