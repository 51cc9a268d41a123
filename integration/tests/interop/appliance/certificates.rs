//! Certificates from Pebble, from the configuration and from `api.pem`.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{LAN_GATEWAY, WAN_ADDRESS};
use nix::sys::signal::Signal;

use super::servers::{HOST, Servers};
use super::{commit_system, site, start};
use crate::dynamic_dns::recipe::{NAME_SERVER, wait_for_record};
use crate::gateway::run_on_host;

pub(crate) const NAME: &str = "office.example.net";
const USUAL_LIFETIME: Duration = Duration::from_hours(90 * 24);

/// Starts Pebble, whose certificates have this `lifetime`, and saves its root as `root.crt`.
pub(crate) fn start_pebble(servers: &Servers, lifetime: Duration) -> Result<Process> {
    let lifetime_s = lifetime.as_secs();
    let config = format!(
        r#"{{"pebble": {{"listenAddress": "{NAME_SERVER}:14000", "managementListenAddress": "{NAME_SERVER}:15000",
        "certificate": "HOME/server.crt", "privateKey": "HOME/server.key", "httpPort": 80, "tlsPort": 443,
        "certificateValidityPeriod": {lifetime_s}}}}}"#
    );
    let line = format!(
        "env PEBBLE_VA_NOSLEEP=1 pebble -config HOME/pebble.json -dnsserver {NAME_SERVER}:53"
    );
    let pebble = servers.spawn(&line, &[("pebble.json", &config)])?;
    let root = format!(
        "curl -qskf --noproxy * -o {}/root.crt https://{NAME_SERVER}:15000/roots/0",
        servers.home.display()
    );
    wait::until("Pebble", || run_on_host(&servers.host, &root).map(Some))?;
    Ok(pebble)
}

pub(crate) fn acme_settings(servers: &Servers) -> String {
    let (url, authority) = (
        format!("url https://{HOST}:14000/dir"),
        format!("ca-certificate {}", servers.authority),
    );
    let lines = [
        &format!("host-name {NAME}"),
        &url,
        &authority,
        "accept-terms true",
        "contact noc@example.org",
    ];
    lines.map(|it| format!("api acme {it}\n")).concat()
}

/// The command by which a client on the LAN that trusts only the file `trusted` gets the page of `host`. It prints the
/// certificates.
pub(crate) fn page_command(servers: &Servers, (host, trusted): (&str, &str)) -> String {
    format!(
        "curl -qsf -m 5 --noproxy * --cacert {} --connect-to ::{LAN_GATEWAY}: -o /dev/null -w %{{certs}} https://{host}/",
        servers.home.join(trusted).display()
    )
}

/// Waits until [`page_command`] succeeds, and returns the certificates.
fn served(pair: &Pair, servers: &Servers, host_and_trusted: (&str, &str)) -> Result<String> {
    let line = page_command(servers, host_and_trusted);
    wait::until(&line, || run_on_host(&pair.network.client, &line).map(Some))
}

fn start_with_page(sandbox: &Sandbox) -> Result<(Pair, Servers)> {
    let (pair, servers) = start(sandbox, site())?;
    pair.run_cli(Side::A, &["create-admin", "--interface", "lan"])?
        .expect_exit(0, &[])?;
    fs::write(
        servers.home.join("tandem.crt"),
        pair.run_cli(Side::A, &["show", "certificate", "--pem"])?
            .text,
    )?;
    Ok((pair, servers))
}

pub(super) fn both_nodes_serve_an_ordered_and_an_uploaded_certificate(
    sandbox: &Sandbox,
) -> Result<()> {
    let (pair, servers) = start_with_page(sandbox)?;
    let (_pebble, address) = (
        start_pebble(&servers, USUAL_LIFETIME)?,
        LAN_GATEWAY.to_string(),
    );
    commit_system(
        &pair,
        Side::A,
        &servers.nsupdate(&format!("dynamic-dns {NAME}"))?,
    )?;
    wait_for_record(&pair, &WAN_ADDRESS.to_string())?;
    commit_system(&pair, Side::A, &acme_settings(&servers))?;
    let ordered = served(&pair, &servers, (NAME, "root.crt"))?;
    served(&pair, &servers, (&address, "tandem.crt"))?;
    let http = SocketAddr::from((WAN_ADDRESS, 80));
    let timeout = Duration::from_secs(1);
    ensure!(
        servers
            .host
            .run(|| std::net::TcpStream::connect_timeout(&http, timeout))?
            .is_err(),
        "port 80 stays open"
    );
    pair.wait_for_show_text(
        Side::B,
        "certificate",
        "Both nodes serve the ACME certificate",
    )?;
    pair.run_cli(Side::A, &["request", "ha", "switchover"])?
        .expect_exit(0, &[])?;
    ensure!(served(&pair, &servers, (NAME, "root.crt"))? == ordered);

    servers.issue_for("own", &format!("IP:{address}"))?;
    let pem = fs::read_to_string(servers.home.join("own.key"))?
        + &fs::read_to_string(servers.home.join("own.crt"))?;
    fs::write(
        pair.member_dir(Member::Node(Side::A)).join("data/api.pem"),
        pem,
    )?;
    pair.wait_for_show_text(Side::B, "ha", "only node a has the certificate api.pem")?;
    pair.wait_for_ha_verdict(Side::B, "degraded")?;

    let own = |key| {
        let entry = "config authority router pair system api own-certificate";
        anyhow::Ok(format!(
            "{entry} certificate {}\n{entry} private-key {}",
            servers.base64("own.crt")?,
            servers.base64(key)?
        ))
    };
    pair.node(Side::A)
        .try_commit(&own("server.key")?)?
        .expect_exit(1, &["belongs to the certificate"])?;
    pair.commit_lines(Side::A, &own("own.key")?)?;
    served(&pair, &servers, (&address, "ca.crt"))?;
    pair.wait_until_protected()?;
    pair.commit_lines(
        Side::A,
        "delete config authority router pair system api own-certificate",
    )?;
    served(&pair, &servers, (&address, "tandem.crt")).map(drop)
}

pub(super) fn an_order_by_dns_outlasts_a_hung_authority_and_its_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, servers) = start_with_page(sandbox)?;
    let pebble = start_pebble(&servers, USUAL_LIFETIME)?;
    pebble.suspend()?;
    commit_system(
        &pair,
        Side::A,
        &(acme_settings(&servers) + &servers.nsupdate("api acme")?),
    )?;
    pair.wait_for_show_text(Side::B, "certificate", "does not answer")?;
    pair.wait_for_alarm(Side::B, "acme-failed")?;
    pebble.signal(Signal::SIGCONT)?;
    let challenge = || {
        run_on_host(
            &servers.host,
            &format!("dig +short @{NAME_SERVER} _acme-challenge.{NAME} TXT"),
        )
    };
    wait::until_true("the challenge", || Ok(!challenge()?.is_empty()))?;
    pair.power_off(Side::A)?;
    let ordered = served(&pair, &servers, (NAME, "root.crt"))?;
    ensure!(challenge()?.is_empty(), "the challenge stays in the zone");

    drop(pebble);
    pair.kill(Member::Node(Side::B))?;
    pair.start(Member::Node(Side::B))?;
    ensure!(
        served(&pair, &servers, (NAME, "root.crt"))? == ordered,
        "the certificate was not stored"
    );
    Ok(())
}
