//! `tandem tunnel add-user`, and what its users can reach.

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use config::key_pair::PrivateKey;
use integration::sockets::{bind_udp, connect_udp, expect_no_datagram};
use lab::cluster::Member;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6};
use lab::wireguard::{WireGuardGo, config_values};

use super::Vpn;
use crate::tunnels::topology::{check_transfer, run_on_host};

pub(super) fn wireguard_added_user_reaches_the_lan_but_not_the_node(
    sandbox: &Sandbox,
) -> Result<()> {
    let vpn = Vpn::start(sandbox)?;
    let (site, pair) = (&vpn.site, &vpn.site.pair);
    let output = pair.run_cli(site.pair.active, &["tunnel", "add-user", "vpn", "laptop"])?;
    output.expect_success("[Interface]")?;
    let config = decode_qr_code(&output.text, pair.directory())?;
    ensure!(
        output.text.contains(config.trim()),
        "the QR code has another text: {config}"
    );

    site.wait_for_peer("laptop", "idle")?;
    let laptop = site.add_remote(1)?;
    site.put_behind_nat(&laptop)?;
    let daemon = WireGuardGo::start(&laptop.host, pair.directory(), &config)?;
    check_transfer(&laptop.host, site.client(), CLIENT.into())?;
    check_transfer(&laptop.host, site.client(), CLIENT_V6.into())?;

    daemon.wg(&[
        "set",
        "wg0",
        "peer",
        &vpn.keys.public,
        "allowed-ips",
        "0.0.0.0/0,::/0",
    ])?;
    check_node_is_unreachable(&vpn, &laptop.host)?;

    let text = config_values(&config, "PrivateKey")
        .next()
        .context("no private key")?;
    let key = PrivateKey::parse(text).context("invalid private key")?;
    ensure!(
        is_stored(pair.directory(), key.public_key().to_string().as_bytes())?,
        "the search misses the public key"
    );
    for form in [text.as_bytes(), key.as_bytes()] {
        ensure!(
            !is_stored(pair.directory(), form)?,
            "the private key is in a file"
        );
    }
    for side in Side::BOTH {
        ensure!(
            !pair
                .log_tail(Member::Node(side), usize::MAX)
                .contains(&vpn.keys.private)
        );
    }
    Ok(())
}

pub(super) fn wireguard_user_is_confined_to_the_named_networks(sandbox: &Sandbox) -> Result<()> {
    let vpn = Vpn::start(sandbox)?;
    let (site, pair) = (&vpn.site, &vpn.site.pair);
    let network = format!("{CLIENT}/32");
    let output = pair.run_cli(
        site.pair.active,
        &["tunnel", "add-user", "vpn", "guest", "--network", &network],
    )?;
    output.expect_success("reach only")?;
    let config = decode_qr_code(&output.text, pair.directory())?;
    site.wait_for_peer("guest", "idle")?;
    let guest = site.add_remote(1)?;
    site.put_behind_nat(&guest)?;
    let daemon = WireGuardGo::start(&guest.host, pair.directory(), &config)?;
    check_transfer(&guest.host, site.client(), CLIENT.into())?;

    let general = [
        "firewall rule 1 ingress-interface vpn",
        "firewall rule 1 action allow",
    ];
    pair.commit_settings(site.pair.active, &general)?;
    daemon.wg(&[
        "set",
        "wg0",
        "peer",
        &vpn.keys.public,
        "allowed-ips",
        "0.0.0.0/0,::/0",
    ])?;
    run_on_host(
        &guest.host,
        &format!("ip route replace {CLIENT_V6} dev wg0"),
    )?;
    let listener = bind_udp(site.client(), CLIENT_V6.into())?;
    connect_udp(&guest.host, listener.local_addr()?)?.send(b"hello")?;
    expect_no_datagram(&listener, Duration::from_secs(1))?;

    let wider =
        format!("router pair tunnel vpn wireguard peer guest allowed-network {CLIENT_V6}/128");
    pair.commit_settings(site.pair.active, &[&wider])?;
    check_transfer(&guest.host, site.client(), CLIENT_V6.into())?;

    let soon = run_on_host(site.client(), "date --utc --date=+3sec +%FT%TZ")?;
    site.commit(&format!(
        "router pair tunnel vpn wireguard peer guest expires {soon}"
    ))?;
    site.wait_until_cut_off(&guest.host)
}

fn check_node_is_unreachable(vpn: &Vpn, user: &Host) -> Result<()> {
    let (pair, side) = (&vpn.site.pair, vpn.site.pair.active);
    let listener = bind_udp(pair.host(Member::Node(side)), Ipv6Addr::UNSPECIFIED.into())?;
    let port = listener.local_addr()?.port();
    let ha_address = side.switched_ha_address().into();
    let addresses: [IpAddr; 4] = [
        ha_address,
        side.lan_address().into(),
        "198.19.1.1".parse()?,
        "2001:db8:5::1".parse()?,
    ];
    for address in addresses {
        run_on_host(user, &format!("ip route replace {address} dev wg0"))?;
        connect_udp(user, (address, port).into())?.send(b"hello")?;
    }
    expect_no_datagram(&listener, Duration::from_secs(1))?;
    connect_udp(&pair.network.witness, (ha_address, port).into())?.send(b"hello")?;
    listener
        .recv(&mut [0; 8])
        .context("the listener misses a datagram from the HA network")?;
    Ok(())
}

fn is_stored(path: &Path, bytes: &[u8]) -> Result<bool> {
    if !path.is_dir() {
        return Ok(
            std::fs::read(path).is_ok_and(|it| it.windows(bytes.len()).any(|it| it == bytes))
        );
    }
    std::fs::read_dir(path)?.try_fold(false, |found, entry| {
        Ok(found || is_stored(&entry?.path(), bytes)?)
    })
}

/// Draws the block characters of `output` as a terminal with light text does, and reads the picture with `zbarimg`.
fn decode_qr_code(output: &str, directory: &Path) -> Result<String> {
    const SCALE: usize = 4;
    let mut rows: Vec<Vec<u8>> = Vec::new();
    for line in output.lines().filter(|it| it.contains(['█', '▀', '▄'])) {
        for half in ['▀', '▄'] {
            let cells = line.chars().filter(|it| " █▀▄".contains(*it));
            let row = cells.flat_map(|it| [u8::from(it == '█' || it == half) * u8::MAX; SCALE]);
            rows.extend(std::iter::repeat_n(row.collect(), SCALE));
        }
    }
    let header = format!(
        "P5 {} {} 255\n",
        rows.first().context("no QR code")?.len(),
        rows.len()
    );
    let picture = directory.join("code.pgm");
    std::fs::write(&picture, [header.into_bytes(), rows.concat()].concat())?;
    let decoded = Command::new("zbarimg")
        .args(["--raw", "--quiet", "--nodbus"])
        .arg(&picture)
        .output()?;
    ensure!(
        decoded.status.success(),
        "zbarimg cannot read the QR code: {decoded:?}"
    );
    Ok(String::from_utf8(decoded.stdout)?)
}
