//! WireGuard in the node's Linux, started by a role hook with the files of `wireguard_hook.md`.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_tcp, listen_tcp};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::{mount_private_run_dir, run_on_host, start_pair_with_hooks, wait_for_output};
use crate::dhcp::programs::{start_dnsmasq, wait_for_dns_answer};

/// The address at which VPN clients reach the router's DNS forwarder. It is the router's address on the host interface
/// that `wireguard_hook.md` configures.
const DNS_ADDRESS_FOR_VPN_CLIENTS: [u8; 4] = [198, 19, 0, 1];
const RESOLVER_CONFIG: &str = "config authority router pair dns server 203.0.113.10\n";
const WIREGUARD_DOC: &str = include_str!("wireguard_hook.md");

fn doc_code_block(language: &str) -> Result<&'static str> {
    let (_, rest) = WIREGUARD_DOC
        .split_once(&format!("```{language}\n"))
        .context("no such code block")?;
    Ok(rest.split_once("```").context("unclosed code block")?.0)
}

/// Generates a `WireGuard` private key and its public key.
fn generate_key_pair() -> Result<(String, String)> {
    let output = Command::new("sh")
        .args(["-c", "key=$(wg genkey); echo $key; echo $key | wg pubkey"])
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    let (private, public) = text.trim().split_once('\n').context("no keys")?;
    Ok((private.to_owned(), public.to_owned()))
}

fn write_private_file(path: &str, text: &str) -> Result<()> {
    std::fs::write(path, text)?;
    Ok(std::fs::set_permissions(
        path,
        PermissionsExt::from_mode(0o700),
    )?)
}

pub(super) fn documented_wireguard_setup_survives_a_node_failure(sandbox: &Sandbox) -> Result<()> {
    mount_private_run_dir()?;
    write_wireguard_files()?;
    let hook = doc_code_block("toml")?
        .replace("/etc/tandem", "/run")
        .replace("/etc/wireguard/wg0", "/run/wg{node}");
    let config = doc_code_block("conf")?;
    let (_, node) = config
        .split_once("\n\n")
        .context("no paragraph for the node")?;
    let (mut pair, active) = start_pair_with_hooks(
        sandbox,
        &hook,
        &[config, &node.replace("node a", "node b"), RESOLVER_CONFIG].concat(),
    )?;
    let zone = "--address=/www.example/203.0.113.80";
    let _resolver = start_dnsmasq(&pair.network.server, pair.directory(), zone)?;
    wait_for_output(
        pair.host(Member::Node(active)),
        "ip route show table 100",
        "default",
    )?;
    ensure!(!run_on_host(pair.host(Member::Node(active.other())), "ip -br link")?.contains("wg"));

    run_on_host(&pair.network.server, "wg-quick up /run/laptop.conf")?;
    let laptop = &pair.network.server;
    wait_for_dns_answer(
        laptop,
        DNS_ADDRESS_FOR_VPN_CLIENTS,
        "www.example",
        "203.0.113.80",
    )?;
    let listener = listen_tcp(&pair.network.client, CLIENT.into())?;
    let mut remote = connect_tcp(&pair.network.server, listener.local_addr()?)?;
    let (mut local, from) = listener.accept()?;
    ensure!(from.ip().to_string() == "198.19.1.2", "{from}");
    check_two_way_bulk_transfer(&mut remote, &mut local)?;
    let clash = ["a", "b"].map(|it| {
        format!("config authority router pair node {it} device-interface linux interface-name ha0")
    });
    let refusal = pair.run_cli(active, &["shell", &clash[0], &clash[1], "commit"])?;
    ensure!(
        refusal.exit_code != Some(0) && refusal.text.contains("already exists"),
        "{refusal:?}"
    );

    pair.wait_for_ha_verdict(active, "protected")?;
    pair.wait_for_replication(1)?;
    pair.power_off(active)?;
    // The client starts a new handshake after 15 s without a reply, and TCP has backed off by then.
    for stream in [&remote, &local] {
        stream.set_read_timeout(Some(Duration::from_secs(70)))?;
        stream.set_write_timeout(Some(Duration::from_secs(70)))?;
    }
    check_two_way_bulk_transfer(&mut remote, &mut local)?;
    let survivor = Member::Node(active.other());
    pair.terminate(survivor)?;
    let links = run_on_host(pair.host(survivor), "ip -br link")?;
    ensure!(!links.contains("host0"), "{links}");
    Ok(())
}

fn write_wireguard_files() -> Result<()> {
    let (gateway, laptop) = (generate_key_pair()?, generate_key_pair()?);
    // The nodes share a file system here, so their tunnels need different names.
    for path in ["/run/wga.conf", "/run/wgb.conf"] {
        write_private_file(
            path,
            &doc_code_block("ini")?
                .replace("GATEWAY_PRIVATE_KEY", &gateway.0)
                .replace("CLIENT_PUBLIC_KEY", &laptop.1),
        )?;
    }
    write_private_file("/run/wireguard-hook", doc_code_block("sh")?)?;
    write_private_file(
        "/run/laptop.conf",
        &format!(
            "[Interface]\nPrivateKey = {}\nAddress = 198.19.1.2/32\nMTU = 1420\n\
         [Peer]\nPublicKey = {}\nEndpoint = {WAN_ADDRESS}:51820\nAllowedIPs = {CLIENT}/32, 198.19.0.1/32\n",
            laptop.0, gateway.1
        ),
    )?;
    Ok(())
}
