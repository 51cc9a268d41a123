//! Proposals, traffic selectors, rekeying, liveness checks, and the reasons in `show tunnels`.

use anyhow::{Result, ensure};
use integration::reply::u64_field;
use integration::wait;
use lab::sandbox::Sandbox;
use lab::strongswan::Connection;
use lab::topology::pair_witness::WAN_ADDRESS;

use super::branch::{
    Branch, KEY, default_tunnel, ipsec_settings, start, stock_connection, tunnel_settings,
    wait_for_detail,
};
use crate::tunnels::topology::{Connections, Site, remote_address, run_on_host};

fn with_proposals(ike: &str, esp: &str) -> Connection {
    Connection {
        ike_settings: format!("proposals = {ike}"),
        children: vec![format!("esp_proposals = {esp}")],
        ..stock_connection()
    }
}

/// Peers that do not match the default tunnel, each with the reason and a word of the details.
fn mismatches() -> [(Connection, &'static str, &'static str); 3] {
    [
        (
            with_proposals("3des-sha1-modp1024", "default"),
            "no common proposal",
            "IKE",
        ),
        (
            Connection::new(WAN_ADDRESS.into(), "another key"),
            "wrong key",
            "key",
        ),
        (
            with_proposals("default", "3des-sha1"),
            "no common proposal",
            "ESP",
        ),
    ]
}

pub(super) fn ipsec_reports_refusals_as_initiator(sandbox: &Sandbox) -> Result<()> {
    let (site, branch) = start(sandbox, &stock_connection(), &default_tunnel(1))?;
    let childless = Connection {
        children: Vec::new(),
        ..stock_connection()
    };
    let childless = (childless, "traffic selectors refused", "the networks");
    site.wait_for_peer("branch1", "up")?;
    for (connection, reason, words) in mismatches().into_iter().chain([childless]) {
        branch.reconfigure(&connection)?;
        wait_for_detail(&site, reason, words)?;
        branch.charon.load(&stock_connection())?;
        site.wait_for_peer("branch1", "up")?;
    }
    branch.check_transfers(&site)
}

pub(super) fn ipsec_reports_refusals_as_responder(sandbox: &Sandbox) -> Result<()> {
    let ipsec = format!("remote-id {}\npre-shared-key {KEY}", remote_address(1));
    let (site, branch) = start(sandbox, &stock_connection(), &tunnel_settings(1, &ipsec))?;
    site.wait_for_peer("branch1", "not connected")?;
    let unknown = Connection {
        local_id: "unknown".to_owned(),
        ..stock_connection()
    };
    let unknown = (unknown, "wrong key", "[unknown]");
    for (connection, reason, words) in mismatches().into_iter().chain([unknown]) {
        branch.reconfigure(&connection)?;
        ensure!(
            branch.charon.initiate().is_err(),
            "the pair accepted {connection:?}"
        );
        wait_for_detail(&site, reason, words)?;
    }
    branch.reconfigure(&stock_connection())?;
    branch.charon.initiate()?;
    branch.check_transfers(&site)
}

pub(super) fn ipsec_supports_each_kind_of_algorithm(sandbox: &Sandbox) -> Result<()> {
    let common = with_proposals("aes128-sha256-modp2048", "aes128-sha256-modp2048");
    let (site, branch) = start(sandbox, &common, &default_tunnel(1))?;
    wait_for_detail(&site, "up", "MODP_2048")?;
    for (ike, esp, words) in [
        ("3des-sha1-modp1024", "3des-sha1", "3DES"),
        ("aes192-aesxcbc-modp2048s256", "aes-sha2_384", "XCBC"),
        (
            "chacha20poly1305-prfsha512-x448",
            "chacha20poly1305",
            "CHACHA20",
        ),
        ("aes128gcm96-prfsha1-ecp384bp", "aes256gcm8-noesn", "GCM_8"),
    ] {
        branch.charon.load(&with_proposals(ike, esp))?;
        site.commit(&ipsec_settings(
            1,
            &format!("ike-proposal {ike}\nesp-proposal {esp}"),
        ))?;
        wait_for_detail(&site, "up", words)?;
        Connections::open(site.client(), branch.addresses()[0])?;
    }
    Ok(())
}

pub(super) fn ipsec_accepts_narrowed_selectors(sandbox: &Sandbox) -> Result<()> {
    let children = vec![
        "local_ts = 198.19.1.0/24\nremote_ts = 192.0.2.0/24".to_owned(),
        "local_ts = 2001:db8:4:1::/64\nremote_ts = 2001:db8:1::/64".to_owned(),
    ];
    let (mut site, branch) = start(
        sandbox,
        &Connection {
            children,
            ..stock_connection()
        },
        &default_tunnel(1),
    )?;
    wait_for_detail(&site, "up", "between 192.0.2.0/24 and 198.19.1.0/24")?;
    branch.check_transfers(&site)?;
    site.fail_active_node()?;
    branch.check_transfers(&site)?;
    branch.wait_for_child_sas(2)
}

pub(super) fn ipsec_rekeys_behind_a_nat(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let branch = Branch::add(&site, 1, &Connection::new("198.51.100.5".parse()?, KEY))?;
    run_on_host(
        site.provider(),
        "nft add table ip nat ; add chain ip nat out { type nat hook postrouting priority 100 ; } ; \
         add rule ip nat out oif remote1 masquerade random",
    )?;
    site.commit(&(default_tunnel(1) + &ipsec_settings(1, "ike-lifetime 25\nesp-lifetime 15")))?;
    let before = site.wait_for_peer("branch1", "up")?;
    let connections = Connections::open(site.client(), branch.addresses()[0])?;
    for words in ["N(REKEY_SA)", "rekeyed between"] {
        wait::until_true(words, || Ok(branch.count_in_log(words) > 0))?;
        connections.check_alive()?;
    }
    branch.charon.swanctl(&["--rekey", "--child", "child0"])?;
    branch.check_transfers(&site)?;
    ensure!(branch.count_in_log("established between") == 1);
    let after = site.wait_for_peer("branch1", "up")?;
    for field in ["last_handshake_unix_ms", "received_bytes", "sent_bytes"] {
        ensure!(
            u64_field(&after, field) > u64_field(&before, field),
            "{before} {after}"
        );
    }
    site.fail_active_node()?;
    connections.check_alive().map(drop)
}

pub(super) fn ipsec_detects_a_dead_peer_and_connects_again(sandbox: &Sandbox) -> Result<()> {
    let settings = default_tunnel(1) + &ipsec_settings(1, "dpd-interval 1");
    let (site, branch) = start(sandbox, &stock_connection(), &settings)?;
    branch.check_transfers(&site)?;
    run_on_host(
        site.provider(),
        "nft add table ip cut ; add chain ip cut transit { type filter hook forward priority 0 ; policy drop ; }",
    )?;
    site.wait_for_peer("branch1", "no reply")?;
    run_on_host(site.provider(), "nft delete table ip cut")?;
    branch.check_transfers(&site)?;
    branch.wait_for_child_sas(1)
}
