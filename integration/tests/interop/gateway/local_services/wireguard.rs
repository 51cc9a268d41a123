//! The recipe of `docs/operate/wireguard.md`, read from that page.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{connect, listener, transfer_bulk};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::{prints, private_run_directory, run, start};

const PAGE: &str = include_str!("../../../../../docs/operate/wireguard.md");

fn block(language: &str) -> Result<&'static str> {
    let (_, rest) = PAGE
        .split_once(&format!("```{language}\n"))
        .context("no such code block")?;
    Ok(rest.split_once("```").context("unclosed code block")?.0)
}

/// A private key and its public key.
fn key_pair() -> Result<(String, String)> {
    let output = Command::new("sh")
        .args(["-c", "key=$(wg genkey); echo $key; echo $key | wg pubkey"])
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    let (private, public) = text.trim().split_once('\n').context("no keys")?;
    Ok((private.to_owned(), public.to_owned()))
}

fn write(path: &str, text: &str) -> Result<()> {
    std::fs::write(path, text)?;
    Ok(std::fs::set_permissions(
        path,
        PermissionsExt::from_mode(0o700),
    )?)
}

pub(super) fn the_wireguard_recipe_survives_a_node_failure(sandbox: &Sandbox) -> Result<()> {
    private_run_directory()?;
    write_files()?;
    let hook = block("toml")?
        .replace("/etc/tandem", "/run")
        .replace("/etc/wireguard/wg0", "/run/wg{node}");
    let config = block("conf")?;
    let (_, node) = config
        .split_once("\n\n")
        .context("no paragraph for the node")?;
    let (mut pair, active) = start(
        sandbox,
        &hook,
        &[config, &node.replace("node a", "node b")].concat(),
    )?;
    prints(
        pair.host(Member::Node(active)),
        "ip route show table 100",
        "default",
    )?;
    ensure!(!run(pair.host(Member::Node(active.other())), "ip -br link")?.contains("wg"));

    run(&pair.network.server, "wg-quick up /run/laptop.conf")?;
    let listener = listener(&pair.network.client, CLIENT.into())?;
    let mut remote = connect(&pair.network.server, listener.local_addr()?)?;
    let (mut local, from) = listener.accept()?;
    ensure!(from.ip().to_string() == "198.19.1.2", "{from}");
    transfer_bulk(&mut remote, &mut local)?;
    let clash = ["a", "b"].map(|it| {
        format!("config authority router pair node {it} device-interface linux interface-name ha0")
    });
    let refusal = pair.run_cli(active, &["shell", &clash[0], &clash[1], "commit"])?;
    ensure!(
        refusal.exit != Some(0) && refusal.text.contains("already exists"),
        "{refusal:?}"
    );

    pair.wait_for_verdict(active, "protected")?;
    pair.wait_for_replication(1)?;
    pair.fail(active)?;
    // The client starts a new handshake after 15 s without a reply, and TCP has backed off by then.
    for stream in [&remote, &local] {
        stream.set_read_timeout(Some(Duration::from_secs(70)))?;
        stream.set_write_timeout(Some(Duration::from_secs(70)))?;
    }
    transfer_bulk(&mut remote, &mut local)?;
    let survivor = Member::Node(active.other());
    pair.terminate(survivor)?;
    let links = run(pair.host(survivor), "ip -br link")?;
    ensure!(!links.contains("host0"), "{links}");
    Ok(())
}

fn write_files() -> Result<()> {
    let (gateway, laptop) = (key_pair()?, key_pair()?);
    // The nodes share a file system here, so their tunnels need different names.
    for path in ["/run/wga.conf", "/run/wgb.conf"] {
        write(
            path,
            &block("ini")?
                .replace("GATEWAY_PRIVATE_KEY", &gateway.0)
                .replace("CLIENT_PUBLIC_KEY", &laptop.1),
        )?;
    }
    write("/run/wireguard-hook", block("sh")?)?;
    write(
        "/run/laptop.conf",
        &format!(
            "[Interface]\nPrivateKey = {}\nAddress = 198.19.1.2/32\nMTU = 1420\n\
         [Peer]\nPublicKey = {}\nEndpoint = {WAN_ADDRESS}:51820\nAllowedIPs = {CLIENT}/32\n",
            laptop.0, gateway.1
        ),
    )?;
    Ok(())
}
