//! A user of IKEv2 and one of OpenVPN, whose passwords FreeRADIUS on the LAN checks. A third device keeps trying their
//! name with a wrong password.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use integration::wait;
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::WAN_ADDRESS;

use crate::site::clients::{Client, InvalidReplyError, tcp};
use crate::site::layout::WAN_DEVICE;
use crate::site::model::ServiceDependency::{Lan, Uplink};
use crate::site::run::SiteRun;
use crate::site::services::INTERNAL_WEB_PORT;
use crate::site::timeline::elapsed_since;
use crate::site::topology::STATIC_HOST_NUMBER;
use crate::tunnels::authority::Authority;
use crate::tunnels::ikev2::Device;
use crate::tunnels::openvpn::{self, CONNECTED};
use crate::tunnels::radius;

const USER: &str = "ann";
const LOGIN_TIMEOUT_S: u32 = 3;
/// An OpenVPN server reports a refusal only in reply to a `PUSH_REQUEST`, which a client sends after 1 s and again after 6 s.
const PUSH_REPLY_TIMEOUT_S: u32 = 8;
const WRONG_LOGIN_INTERVAL: Duration = Duration::from_secs(3);
/// An IKEv2 device notices a takeover only by its own liveness check. This one logs in again after so many failures in a row.
const FAILURES_BEFORE_NEW_LOGIN: u32 = 3;

pub(super) struct RemoteUsers {
    ikev2_logins: Arc<AtomicUsize>,
    openvpn: Process,
    /// The numbers of IKEv2 and OpenVPN logins that the start and the takeovers explain.
    expected_logins: [usize; 2],
    _radius: Process,
}

/// What a device needs to log in.
#[derive(Clone)]
struct Profile {
    host: Host,
    directory: PathBuf,
    authority_file: String,
    password: &'static str,
}

impl RemoteUsers {
    pub(super) fn start(run: &mut SiteRun<'_>) -> Result<Self> {
        let topology = &run.cluster.topology;
        let (hosts, authority) = (topology.first_lan()?, Authority::new(&topology.directory)?);
        let (lan, desk) = (hosts.lan, hosts.lan.address(STATIC_HOST_NUMBER));
        let radius_server = radius::start(&hosts.static_host, &topology.directory)?;
        let profile = |name, number, password| -> Result<_> {
            Ok(Profile {
                host: topology.add_internet_host(name, number)?,
                directory: topology.directory.clone(),
                authority_file: authority.path("ca.pem"),
                password,
            })
        };
        let phone = profile("phone", 62, radius::PASSWORD)?;
        let laptop = profile("laptop", 63, radius::PASSWORD)?;
        let outsider = profile("outsider", 64, "wrong")?;
        authority.issue_for_server(WAN_ADDRESS)?;
        let mut settings = include_str!("remote_users.conf").to_owned();
        for server in ["phones ikev2-server", "laptops openvpn-server"] {
            let block = format!("router pair tunnel {server}");
            let files = [("certificate", "server.pem"), ("private-key", "server.key")];
            settings += &authority.settings(&block, &files)?;
            settings += &radius::settings(&block, desk);
        }
        run.commit_settings(&settings)?;
        run.await_ha_status_protected()?;

        let (device, server) = (phone.start_ikev2()?, (desk, INTERNAL_WEB_PORT).into());
        run.await_success("an IKEv2 login", |_| device.log_in(USER, phone.password))?;
        let users = Self {
            ikev2_logins: Arc::new(AtomicUsize::new(1)),
            openvpn: laptop.start_openvpn()?,
            expected_logins: [1, 1],
            _radius: radius_server,
        };
        run.await_success("an OpenVPN login", |_| users.expect_no_new_login())?;

        let (services, needs) = (&mut run.services, [Lan(lan), Uplink(WAN_DEVICE)]);
        let client = reconnecting_client(device, server, Arc::clone(&users.ikev2_logins));
        services.start_client("IKEv2 login", &phone.host, &needs, client)?;
        for (protocol, host) in [("IKEv2", &phone.host), ("OpenVPN", &laptop.host)] {
            services.add_tcp_clients(&format!("of an {protocol} user"), host, &needs, server)?;
            run.denied.start_traffic_from_tunnel(host, lan)?;
        }
        for (name, client) in [
            (
                "refusal of an IKEv2 login",
                outsider.refused_ikev2_client()?,
            ),
            (
                "refusal of an OpenVPN login",
                outsider.clone().refused_openvpn_client(),
            ),
        ] {
            services.start_client(name, &outsider.host, &needs, client)?;
        }
        Ok(users)
    }

    /// Takes the logins so far as the result of a takeover.
    pub(super) fn accept_new_logins(&mut self) {
        self.expected_logins = self.logins();
    }

    /// Fails if anything but a takeover has ended a user's connection, such as a commit, a new key or the outsider.
    pub(super) fn expect_no_new_login(&self) -> Result<()> {
        let (logins, expected) = (self.logins(), self.expected_logins);
        ensure!(
            logins == expected,
            "the IKEv2 and OpenVPN users have logged in {logins:?} times instead of {expected:?}:\n{}",
            self.openvpn.log_tail(15)
        );
        Ok(())
    }

    fn logins(&self) -> [usize; 2] {
        let openvpn = self.openvpn.log_tail(usize::MAX).matches(CONNECTED).count();
        [self.ikev2_logins.load(Ordering::Relaxed), openvpn]
    }
}

impl Profile {
    fn start_ikev2(&self) -> Result<Device> {
        let authority = fs::read_to_string(&self.authority_file)?;
        let mut device = Device::start(&self.host, &self.directory, &authority)?;
        device.login_timeout_s = LOGIN_TIMEOUT_S;
        Ok(device)
    }

    /// Starts OpenVPN with the timers of the profiles that `tandem tunnel add-user` prints.
    fn start_openvpn(&self) -> Result<Process> {
        let text = format!(
            "client\ndev tun\nnobind\npersist-tun\nremote {WAN_ADDRESS}\nconnect-retry 1 5\nconnect-timeout 5\n\
             remote-cert-tls server\nca {}\n<auth-user-pass>\n{USER}\n{}\n</auth-user-pass>",
            self.authority_file, self.password
        );
        openvpn::start(&self.host, &self.directory, self.host.name(), &text)
    }

    fn refused_ikev2_client(&self) -> Result<Client> {
        let (device, password) = (self.start_ikev2()?, self.password);
        Ok(Client::new(WRONG_LOGIN_INTERVAL, move || {
            match device.log_in(USER, password) {
                Ok(()) => bail!(wrong_password_accepted()),
                Err(error)
                    if error.to_string().contains("EAP")
                        && error.to_string().contains("FAILURE") =>
                {
                    Ok(())
                }
                Err(error) => Err(error),
            }
        }))
    }

    fn refused_openvpn_client(self) -> Client {
        let log = self.directory.join(self.host.name()).with_extension("log");
        Client::new(WRONG_LOGIN_INTERVAL, move || {
            fs::write(&log, "")?;
            let (mut process, start) = (self.start_openvpn()?, wait::monotonic_now());
            let mut timeout_s = LOGIN_TIMEOUT_S;
            while process.try_wait()?.is_none() && elapsed_since(start).as_secs() < timeout_s.into()
            {
                std::thread::sleep(Duration::from_millis(100));
                if process
                    .log_tail(usize::MAX)
                    .contains("Peer Connection Initiated")
                {
                    timeout_s = PUSH_REPLY_TIMEOUT_S;
                }
            }
            let text = process.log_tail(usize::MAX);
            ensure!(!text.contains(CONNECTED), wrong_password_accepted());
            ensure!(text.contains("AUTH_FAILED"), "{}", process.log_tail(1));
            Ok(())
        })
    }
}

fn wrong_password_accepted() -> InvalidReplyError {
    InvalidReplyError("a wrong password was accepted".to_owned())
}

/// Creates a client that connects to `server` through the tunnel of `device`, and counts the `logins` that it needs.
fn reconnecting_client(device: Device, server: SocketAddr, logins: Arc<AtomicUsize>) -> Client {
    let mut failures = 0;
    Client::new(Duration::from_millis(500), move || {
        if failures >= FAILURES_BEFORE_NEW_LOGIN {
            device.log_in(USER, radius::PASSWORD)?;
            logins.fetch_add(1, Ordering::Relaxed);
            failures = 0;
        }
        let outcome = tcp::connect_once(server);
        failures = if outcome.is_ok() { 0 } else { failures + 1 };
        outcome
    })
}
