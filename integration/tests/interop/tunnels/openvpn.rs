//! The OpenVPN server and client, against stock OpenVPN.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::reply::array_field;
use integration::sockets::connect_hosts;
use integration::{packages, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::authority::Authority;
use super::leaks::LeakDetector;
use super::radius;
use super::topology::{Connections, Site, check_transfer};

pub(crate) const CASES: &[Case] = &[
    case!(openvpn_added_user_keeps_the_address_until_expired),
    case!(openvpn_over_tcp_checks_radius_and_certificates),
    case!(openvpn_client_follows_takeovers_and_restarts_of_its_server).mark_as_slow(),
    case!(openvpn_client_over_tcp_follows_takeovers_and_restarts),
    case!(openvpn_serves_200_users_after_a_takeover).mark_as_slow(),
];

const SERVER: &str = "router pair tunnel staff openvpn-server";

/// Starts OpenVPN with the configuration `text`. Its files are named after `name`.
pub(crate) fn start(host: &Host, directory: &Path, name: &str, text: &str) -> Result<Process> {
    let file = directory.join(format!("{name}.ovpn"));
    std::fs::write(&file, format!("{text}\ndisable-dco\nverb 3\n"))?;
    let mut command = Command::new(packages::find_program("openvpn")?);
    command.arg("--config").arg(&file);
    Ok(Process::start(
        host,
        "openvpn",
        command,
        &file.with_extension("log"),
    )?)
}

fn wait_for_log(process: &Process, words: &str, count: usize) -> Result<()> {
    wait::until_true(words, || {
        ensure!(
            process.log_tail(usize::MAX).matches(words).count() >= count,
            "{}",
            process.log_tail(15)
        );
        Ok(true)
    })
}

/// The profile in the output of `tandem tunnel add-user`.
fn profile_in(output: &str) -> Result<&str> {
    output.split_inclusive("</ca>").next().context("no profile")
}

pub(crate) const CONNECTED: &str = "Initialization Sequence Completed";

fn openvpn_added_user_keeps_the_address_until_expired(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    site.add_user("staff bob --protocol openvpn")?;
    site.commit(&format!("{SERVER} key-lifetime 5"))?;
    let output = site.add_user("staff ann")?;
    let (profile, leaks) = (
        profile_in(&output)?,
        LeakDetector::start(&site, "10.200.0.2")?,
    );
    let (laptop, directory) = (site.add_remote(1)?, site.pair.directory().to_owned());
    site.put_behind_nat(&laptop)?;
    let guess = start(
        &laptop.host,
        &directory,
        "guess",
        &profile.replace("\nann\n", "\nbob\n"),
    )?;
    wait_for_log(&guess, "AUTH_FAILED", 1)?;
    let device = start(&laptop.host, &directory, "ann", profile)?;
    wait_for_log(&device, CONNECTED, 1)?;
    let address = site.address_of_user("ann")?;
    let connections = Connections::open(&laptop.host, CLIENT.into())?;
    check_transfer(site.client(), &laptop.host, address)?;
    wait_for_log(&device, "Control Channel: TLS", 2)?;
    connections.check_alive()?;

    site.fail_active_node()?;
    println!(
        "TCP stalled for {:?} at a node failure",
        connections.check_alive()?
    );
    ensure!(site.address_of_user("ann")? == address);
    drop((connections, device));
    let device = start(&laptop.host, &directory, "ann-again", profile)?;
    wait_for_log(&device, CONNECTED, 1)?;
    check_transfer(&laptop.host, site.client(), CLIENT.into())?;

    site.commit(&format!("{SERVER} user ann expires 2020-01-01"))?;
    site.wait_until_cut_off(&laptop.host)?;
    wait_for_log(&device, "AUTH_FAILED", 1)?;
    leaks.check()
}

/// Commits a server that requires a certificate, with further `settings`. Returns the start of a client's file.
fn add_server(site: &Site, authority: &Authority, settings: &str) -> Result<String> {
    authority.issue_for_server(WAN_ADDRESS)?;
    let files = [
        ("certificate", "server.pem"),
        ("private-key", "server.key"),
        ("ca-certificate", "ca.pem"),
    ];
    site.commit(&format!(
        "router pair tunnel staff tenant vpn\nrouter pair tunnel staff address 198.19.9.1 prefix-length 24\n{}\
         {SERVER} admit-unlisted-users true\n{SERVER} client-route 192.0.2.0/24\n{settings}",
        authority.settings(SERVER, &files)?
    ))?;
    Ok(format!(
        "client\nnobind\nremote {WAN_ADDRESS}\nremote-cert-tls server\nca {}\n",
        authority.path("ca.pem")
    ))
}

fn certificate_options(authority: &Authority, name: &str) -> Result<String> {
    authority.issue_for_user(name)?;
    Ok(format!("cert {0}.pem\nkey {0}.key\n", authority.path(name)))
}

fn openvpn_over_tcp_checks_radius_and_certificates(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let (authority, server) = (
        Authority::new(site.pair.directory())?,
        radius::start(site.client(), site.pair.directory())?,
    );
    let settings = format!(
        "{}{SERVER} transport tcp\n{SERVER} user bob remote-network 198.19.30.0/24",
        radius::settings(SERVER, CLIENT)
    );
    let common = add_server(&site, &authority, &settings)?
        + "dev tun\nproto tcp-client\nconnect-retry 1 1\n";
    let (laptop, branch, directory) = (
        site.add_remote(1)?,
        site.add_remote(2)?,
        site.pair.directory().to_owned(),
    );
    let connect = |host: &Host, holder: &str, name: &str, password: &str| {
        let login = format!("<auth-user-pass>\n{name}\n{password}\n</auth-user-pass>");
        start(
            host,
            &directory,
            holder,
            &[&common, &*certificate_options(&authority, holder)?, &login].concat(),
        )
    };
    wait_for_log(
        &connect(&laptop.host, "guess", "ann", "wrong")?,
        "AUTH_FAILED",
        1,
    )?;
    let ann = connect(&laptop.host, "laptop", "ann", radius::PASSWORD)?;
    let bob = connect(&branch.host, "bob", "bob", radius::PASSWORD)?;
    wait_for_log(&bob, CONNECTED, 1)?;
    let address = site.address_of_user("ann")?;
    branch.host.add_address("lo", "198.19.30.1/32")?;
    check_transfer(site.client(), &branch.host, "198.19.30.1".parse()?)?;

    site.switch_over()?;
    wait_for_log(&ann, CONNECTED, 2)?;
    wait_for_log(&bob, CONNECTED, 2)?;
    ensure!(site.address_of_user("ann")? == address);
    authority.revoke("laptop")?;
    check_mistakes_are_refused(&site, &authority)?;
    site.commit(&authority.settings(SERVER, &[("revocation-list", "bare.pem")])?)?;
    site.wait_until_cut_off(&laptop.host)?;
    wait_for_log(&ann, "AUTH_FAILED", 1)?;

    drop(server);
    let cy = connect(&laptop.host, "cy", "cy", radius::PASSWORD)?;
    site.pair.wait_for_alarm(site.pair.active, "radius-down")?;
    check_transfer(&branch.host, site.client(), CLIENT.into())?;
    let _server = radius::start(site.client(), site.pair.directory())?;
    wait_for_log(&cy, CONNECTED, 1)
}

fn check_mistakes_are_refused(site: &Site, authority: &Authority) -> Result<()> {
    for (file, error) in [
        (("revocation-list", "ca.pem"), "is no CRL"),
        (("private-key", "bob.key"), "is not the key"),
    ] {
        let refused = site.commit(&authority.settings(SERVER, &[file])?);
        ensure!(
            refused.is_err_and(|it| it.to_string().contains(error)),
            "{file:?}"
        );
    }
    let removal = site
        .pair
        .run_cli(site.pair.active, &["tunnel", "remove-user", "staff", "bob"])?;
    removal.expect_exit(1, &["disable it instead"])
}

fn openvpn_serves_200_users_after_a_takeover(sandbox: &Sandbox) -> Result<()> {
    const USERS: usize = 200;
    let mut site = Site::start(sandbox, "")?;
    let (authority, remote) = (Authority::new(site.pair.directory())?, site.add_remote(1)?);
    let common = add_server(&site, &authority, "")?
        + "ifconfig-noexec\nroute-noexec\ndev tun\npersist-tun\n";
    let connect = |name: String| {
        start(
            &remote.host,
            site.pair.directory(),
            &name,
            &[&common, &*certificate_options(&authority, &name)?].concat(),
        )
    };
    let devices: Vec<_> = (0..USERS)
        .map(|it| connect(format!("user{it}")))
        .collect::<Result<_>>()?;
    let addresses = |site: &Site| {
        wait::until("all users", || {
            let reply = site.pair.show(site.pair.active, "tunnels")?;
            let peers = array_field(&reply, "tunnels")
                .iter()
                .flat_map(|it| array_field(it, "peers"));
            let up: Vec<_> = peers
                .filter(|it| it["state"] == "up")
                .map(|it| it["addresses"].to_string())
                .collect();
            ensure!(up.len() == devices.len(), "{} are up", up.len());
            Ok(Some(up))
        })
    };
    let before = addresses(&site)?;
    site.wait_until_standby_is_ready()?;
    let failed_at = wait::monotonic_now();
    site.fail_active_node()?;
    ensure!(addresses(&site)? == before);
    println!(
        "{USERS} users were back after {:?}",
        wait::monotonic_now().saturating_sub(failed_at)
    );
    Ok(())
}

fn openvpn_client_follows_takeovers_and_restarts_of_its_server(sandbox: &Sandbox) -> Result<()> {
    check_client(sandbox, "udp")
}

fn openvpn_client_over_tcp_follows_takeovers_and_restarts(sandbox: &Sandbox) -> Result<()> {
    check_client(sandbox, "tcp")
}

fn check_client(sandbox: &Sandbox, transport: &str) -> Result<()> {
    const TUNNEL: &str = "router pair tunnel provider";
    let mut site = Site::start(sandbox, "")?;
    let (authority, remote, directory) = (
        Authority::new(site.pair.directory())?,
        site.add_remote(1)?,
        site.pair.directory().to_owned(),
    );
    authority.issue_for_server(remote.address)?;
    authority.issue_for_user("site")?;
    let text = format!(
        "dev tun\nproto {transport}\nserver 198.19.8.0 255.255.255.0\ntopology subnet\ndh none\nkeepalive 1 3\nreneg-sec 5\n\
         push \"redirect-gateway def1\"\nca {}\ncert {1}.pem\nkey {1}.key",
        authority.path("ca.pem"),
        authority.path("server")
    );
    let (server, target) = (
        start(&remote.host, &directory, "server", &text)?,
        "198.19.40.1".parse()?,
    );
    remote.host.add_address("lo", "198.19.40.1/32")?;
    let files = [
        ("certificate", "site.pem"),
        ("private-key", "site.key"),
        ("ca-certificate", "ca.pem"),
    ];
    site.commit(&format!(
        "{TUNNEL} source-nat true\n{TUNNEL} remote-network 198.19.40.0/24\n{}{TUNNEL} openvpn-client transport {transport}\n\
         {TUNNEL} openvpn-client remote-address {}",
        authority.settings(&format!("{TUNNEL} openvpn-client"), &files)?,
        remote.address
    ))?;
    let leaks = LeakDetector::start(&site, "198.19.40.9")?;
    site.wait_for_peer("provider", "up")?;
    let (.., source) = wait::until("a connection", || {
        connect_hosts(site.client(), &remote.host, target).map(Some)
    })?;
    ensure!(source.ip().to_string() == "198.19.8.2", "{source}");
    let connections = Connections::open(site.client(), target)?;
    // A server sends its options to one address and UDP port only once in 30 s.
    for rekeyings in 1..=if transport == "udp" { 7 } else { 1 } {
        wait_for_log(&server, "Control Channel: TLS", 1 + rekeyings)?;
    }
    site.fail_active_node()?;
    println!(
        "TCP stalled for {:?} at a node failure",
        connections.check_alive()?
    );

    drop(server);
    site.wait_for_peer("provider", "no reply")?;
    let _server = start(&remote.host, &directory, "restarted", &text)?;
    site.wait_for_peer("provider", "up")?;
    check_transfer(site.client(), &remote.host, target)?;
    site.commit(&format!("{TUNNEL} openvpn-client remote-id another"))?;
    site.wait_for_peer("provider", "wrong key")?;
    leaks.check()
}
