//! ISC dhclient on the LANs, and the provider's view of the router's own lease.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{packages, wait};
use lab::host::{Change, Host};
use lab::process::Process;
use lab::traffic::unix_nanos;
use types::MacAddr;

use super::{Client, WrongAnswer};
use crate::site::timeline::since;
use crate::site::topology::DEVICE;

/// The client renews early, so the server's lease time can keep its default.
const SETTINGS: &str =
    "initial-interval 1; backoff-cutoff 1; retry 1; supersede dhcp-renewal-time 3;\n";
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// The files of dhclient on one host.
#[derive(Clone)]
pub(crate) struct Dhclient {
    host: Arc<Host>,
    home: PathBuf,
}

impl Dhclient {
    pub(crate) fn new(host: &Arc<Host>, directory: &Path) -> Result<Self> {
        let home = directory.join(host.name());
        fs::create_dir(&home)?;
        for (file, text) in [
            ("script", include_str!("dhclient-script.sh")),
            ("conf", SETTINGS),
            ("leases", ""),
            ("acks", ""),
        ] {
            fs::write(home.join(file), text)?;
        }
        fs::set_permissions(home.join("script"), fs::Permissions::from_mode(0o755))?;
        Ok(Self {
            host: Arc::clone(host),
            home,
        })
    }

    /// Renews one lease, whose address must never change.
    pub(crate) fn renewals(self) -> Result<Client> {
        let mut process = self.spawn("-d")?;
        Ok(Client::new(POLL, move || {
            ensure!(
                process.try_wait()?.is_none(),
                "dhclient exited: {}",
                process.log_tail(3)
            );
            let address = self.await_ack(self.acks()?.lines().count())?;
            let first = self.await_ack(0)?;
            ensure!(
                address == first,
                WrongAnswer(format!("the lease changed from {first} to {address}"))
            );
            Ok(())
        }))
    }

    /// Gets a lease as a new host each time, and releases it so that the pool lasts.
    pub(crate) fn new_leases(self, lan_number: u8, resident: Self) -> Client {
        let (mut count, mut process) = (0_u16, None);
        Client::new(Duration::from_secs(2), move || {
            // After a failed attempt the same dhclient keeps asking.
            if process.is_none() {
                let [high, low] = count.to_be_bytes();
                self.host.apply(&[Change::Mac(
                    DEVICE,
                    MacAddr([2, 1, 0, lan_number, high, low]),
                )])?;
                fs::write(self.home.join("leases"), "")?;
                fs::write(self.home.join("acks"), "")?;
                process = Some(self.spawn("-d")?);
            }
            let address = self.await_ack(0)?;
            ensure!(
                resident.acks()?.lines().all(|it| it != address),
                WrongAnswer(format!("{address} was leased to two hosts"))
            );
            count = count.wrapping_add(1);
            wait::until_true("dhclient's lease file", || {
                Ok(fs::read_to_string(self.home.join("leases"))?.contains('}'))
            })?;
            process = None;
            self.spawn("-r")?.wait()?;
            Ok(())
        })
    }

    fn spawn(&self, mode: &str) -> Result<Process> {
        let mut command = Command::new(packages::program("dhclient")?);
        for (flag, file) in [
            ("-cf", "conf"),
            ("-sf", "script"),
            ("-lf", "leases"),
            ("-pf", "pid"),
        ] {
            command.arg(flag).arg(self.home.join(file));
        }
        let acks = format!("ACKS={}", self.home.join("acks").display());
        command.args(["--no-pid", "-e", &acks, mode, DEVICE]);
        Ok(Process::start(
            &self.host,
            "dhclient",
            command,
            &self.home.join("out"),
        )?)
    }

    fn acks(&self) -> Result<String> {
        Ok(fs::read_to_string(self.home.join("acks"))?)
    }

    /// Returns the address of the DHCPACK with this index.
    fn await_ack(&self, index: usize) -> Result<String> {
        let start = wait::now();
        loop {
            if let Some(address) = self.acks()?.lines().nth(index) {
                return Ok(address.to_owned());
            }
            ensure!(since(start) < TIMEOUT, "no DHCPACK");
            std::thread::sleep(POLL);
        }
    }
}

/// Succeeds while the provider's lease file has a lease that has not expired.
pub(crate) fn provider_lease(file: PathBuf) -> Client {
    Client::new(Duration::from_secs(1), move || {
        let text = fs::read_to_string(&file)?;
        let (expiry, _) = text.split_once(' ').context("the provider has no lease")?;
        ensure!(
            Duration::from_secs(expiry.parse()?) > Duration::from_nanos(unix_nanos()),
            "the lease has expired"
        );
        Ok(())
    })
}
