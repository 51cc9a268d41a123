//! The IKEv2 server for users, against strongSwan as their client.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{bind_udp, connect_udp, expect_no_datagram};
use integration::wait;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::strongswan::{Connection, StrongSwan};
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::authority::Authority;
use super::leaks::LeakDetector;
use super::radius;
use super::topology::{Connections, Site, check_transfer, run_on_host};

pub(crate) const CASES: &[Case] = &[
    case!(ikev2_added_user_keeps_the_address_until_disabled),
    case!(ikev2_admits_users_by_radius_and_by_certificate),
];

const SERVER: &str = "router pair tunnel staff ikev2-server";

/// A user's device, which connects to [`WAN_ADDRESS`].
pub(crate) struct Device {
    charon: StrongSwan,
    host: Host,
    pub(crate) login_timeout_s: u32,
}

impl Device {
    /// Starts a client that trusts the certificate in the text `authority`.
    pub(crate) fn start(host: &Host, directory: &Path, authority: &str) -> Result<Self> {
        let unused = Connection::new(WAN_ADDRESS.into(), "unused");
        let device = Self {
            charon: StrongSwan::start(host, directory, &unused)?,
            host: host.clone(),
            login_timeout_s: 30,
        };
        run_on_host(host, "ip rule add to 192.0.2.0/24 table 220 priority 100")?;
        device.install("x509ca", authority)?;
        Ok(device)
    }

    fn install(&self, kind: &str, text: &str) -> Result<()> {
        let directory = self.charon.directory().join(kind);
        std::fs::create_dir_all(&directory)?;
        Ok(std::fs::write(directory.join("own.pem"), text)?)
    }

    /// Connects with these lines for its authentication.
    fn connect(&self, local: &str, password: &str) -> Result<()> {
        let _may_have_none = self
            .charon
            .swanctl(&["--terminate", "--ike", "lab", "--force"]);
        self.charon.load_text(&format!(
            "connections {{\nlab {{\nremote_addrs = {WAN_ADDRESS}\nvips = 0.0.0.0\nlocal {{\n{local}\n}}\n\
             remote {{\nauth = pubkey\nid = {WAN_ADDRESS}\n}}\nchildren {{\nchild0 {{\nremote_ts = 0.0.0.0/0\n}}\n}}\n}}\n}}\n\
             secrets {{\neap {{\nsecret = {password:?}\n}}\n}}\n"
        ))?;
        let timeout = self.login_timeout_s.to_string();
        let words = ["--initiate", "--child", "child0", "--timeout", &timeout];
        self.charon.swanctl(&words).map(drop)
    }

    pub(crate) fn log_in(&self, name: &str, password: &str) -> Result<()> {
        self.connect(&format!("auth = eap\neap_id = {name}"), password)
    }

    fn check_transfer(&self, site: &Site) -> Result<()> {
        check_transfer(&self.host, site.client(), CLIENT.into())
    }
}

fn ikev2_added_user_keeps_the_address_until_disabled(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let profile = site.add_user(&format!("staff ann --protocol ikev2 --network {CLIENT}/32"))?;
    let password = profile
        .lines()
        .find_map(|it| it.strip_prefix("# Password: "))
        .context("no password")?;
    ensure!(
        site.add_user("staff bob --profile apple")?
            .contains("<key>AuthPassword</key>")
    );
    ensure!(
        site.add_user("staff cy --profile windows")?
            .contains("Add-VpnConnectionRoute")
    );
    let leaks = LeakDetector::start(&site, "10.200.0.3")?;
    let remote = site.add_remote(1)?;
    let device = Device::start(&remote.host, site.pair.directory(), &profile)?;
    site.put_behind_nat(&remote)?;
    site.wait_for_peer("ann", "idle")?;
    ensure!(device.log_in("ann", "wrong").is_err() && device.log_in("bob", password).is_err());
    device.log_in("ann", password)?;
    let address = site.address_of_user("ann")?;
    let connections = Connections::open(&device.host, CLIENT.into())?;
    check_transfer(site.client(), &device.host, address)?;

    site.client().add_address("lan0", "192.0.2.77/24")?;
    let other = bind_udp(site.client(), "192.0.2.77".parse()?)?;
    connect_udp(&device.host, other.local_addr()?)?.send(b"hello")?;
    expect_no_datagram(&other, std::time::Duration::from_millis(500))?;

    device.charon.swanctl(&["--rekey", "--child", "child0"])?;
    device.charon.swanctl(&["--rekey", "--ike", "lab"])?;
    site.add_user("staff di")?;
    connections.check_alive()?;
    site.fail_active_node()?;
    wait::until_true("a new login", || {
        device.log_in("ann", password).map(|()| true)
    })?;
    ensure!(site.address_of_user("ann")? == address);
    connections.check_alive()?;

    // The device restarts, and so deletes nothing.
    drop(device);
    run_on_host(&remote.host, "ip rule delete priority 100")?;
    let device = Device::start(&remote.host, site.pair.directory(), &profile)?;
    wait::until_true("a login after the restart", || {
        device.log_in("ann", password).map(|()| true)
    })?;
    device.check_transfer(&site)?;

    site.commit(&format!("{SERVER} user ann enabled false"))?;
    site.wait_until_cut_off(&device.host)?;
    ensure!(device.log_in("ann", password).is_err());
    leaks.check()
}

fn ikev2_admits_users_by_radius_and_by_certificate(sandbox: &Sandbox) -> Result<()> {
    let mut site = Site::start(sandbox, "")?;
    let (authority, server) = (
        Authority::new(site.pair.directory())?,
        radius::start(site.client(), site.pair.directory())?,
    );
    authority.issue_for_server(WAN_ADDRESS)?;
    authority.issue_for_user("dan")?;
    let files = [
        ("certificate", "server.pem"),
        ("private-key", "server.key"),
        ("ca-certificate", "ca.pem"),
    ];
    site.commit(&format!(
        "router pair tunnel staff tenant vpn\nrouter pair tunnel staff address 198.19.9.1 prefix-length 24\n{}{}\
         {SERVER} public-address {WAN_ADDRESS}\n{SERVER} admit-unlisted-users true\n{SERVER} user bob address 198.19.9.77",
        authority.settings(SERVER, &files)?,
        radius::settings(SERVER, CLIENT)
    ))?;
    site.wait_for_peer("bob", "idle")?;
    let read = |file| std::fs::read_to_string(authority.path(file));
    let remotes = (site.add_remote(1)?, site.add_remote(2)?);
    let start = |host| Device::start(host, site.pair.directory(), &read("ca.pem")?);
    let (phone, laptop) = (start(&remotes.0.host)?, start(&remotes.1.host)?);
    ensure!(phone.log_in("ann", "wrong").is_err());
    phone.log_in("bob", radius::PASSWORD)?;
    ensure!(site.address_of_user("bob")?.to_string() == "198.19.9.77");
    phone.log_in("ann", radius::PASSWORD)?;
    laptop.install("x509", &read("dan.pem")?)?;
    laptop.install("private", &read("dan.key")?)?;
    let by_certificate = || laptop.connect("auth = pubkey\ncerts = own.pem", "unused");
    by_certificate()?;
    let addresses = [site.address_of_user("ann")?, site.address_of_user("dan")?];

    // In the other order, a new pool would exchange their addresses.
    site.switch_over()?;
    wait::until_true("a new login", || by_certificate().map(|()| true))?;
    phone.log_in("ann", radius::PASSWORD)?;
    ensure!([site.address_of_user("ann")?, site.address_of_user("dan")?] == addresses);
    laptop.check_transfer(&site)?;

    authority.revoke("dan")?;
    ensure!(
        site.commit(&authority.settings(SERVER, &[("revocation-list", "bare.pem")])?)
            .is_err()
    );
    site.commit(&authority.settings(SERVER, &[("revocation-list", "revoked.pem")])?)?;
    site.wait_until_cut_off(&laptop.host)?;
    ensure!(by_certificate().is_err());
    drop(server);
    phone.check_transfer(&site)
}
