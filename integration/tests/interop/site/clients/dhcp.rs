//! ISC dhclient on the LANs, and the provider's view of the router's own lease.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{packages, wait};
use lab::host::{Host, NetChange};
use lab::process::Process;
use lab::traffic::unix_nanos;
use types::MacAddr;

use super::{Client, InvalidReplyError};
use crate::site::timeline::elapsed_since;
use crate::site::topology::HOST_DEVICE;

/// The contents of `dhclient.conf`. The client renews early, so the server's lease time can keep its default.
const DHCLIENT_CONF: &str =
    "initial-interval 1; backoff-cutoff 1; retry 1; supersede dhcp-renewal-time 3;\n";
const DHCP_ACK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A host and its directory of dhclient files, from which dhclient processes are started.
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
            ("conf", DHCLIENT_CONF),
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

    /// Obtains a lease that is neither renewed nor released, and returns its address.
    pub(crate) fn obtain_one_lease(&self) -> Result<String> {
        let _process = self.spawn("-d")?;
        wait::until("a lease", || self.await_ack(0).map(Some))
    }

    /// Creates a client that keeps renewing one lease, and fails if its address changes.
    pub(crate) fn renewing_client(self) -> Result<Client> {
        let mut process = self.spawn("-d")?;
        Ok(Client::new(POLL_INTERVAL, move || {
            ensure!(
                process.try_wait()?.is_none(),
                "dhclient exited: {}",
                process.log_tail(3)
            );
            let address = self.await_ack(self.acked_addresses()?.lines().count())?;
            let first = self.await_ack(0)?;
            ensure!(
                address == first,
                InvalidReplyError(format!("the lease changed from {first} to {address}"))
            );
            Ok(())
        }))
    }

    /// Creates a client that obtains a lease with a new MAC address on each attempt, and releases it so that the pool
    /// lasts.
    pub(crate) fn new_lease_client(self, lan_number: u8, resident: Self) -> Client {
        let (mut count, mut process) = (0_u16, None);
        Client::new(Duration::from_secs(2), move || {
            // After a failed attempt the same dhclient keeps asking.
            if process.is_none() {
                let [high, low] = count.to_be_bytes();
                self.host.apply(&[NetChange::Mac(
                    HOST_DEVICE,
                    MacAddr([2, 1, 0, lan_number, high, low]),
                )])?;
                fs::write(self.home.join("leases"), "")?;
                fs::write(self.home.join("acks"), "")?;
                process = Some(self.spawn("-d")?);
            }
            let address = self.await_ack(0)?;
            ensure!(
                resident.acked_addresses()?.lines().all(|it| it != address),
                InvalidReplyError(format!("{address} was leased to two hosts"))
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
        let mut command = Command::new(packages::find_program("dhclient")?);
        for (flag, file) in [
            ("-cf", "conf"),
            ("-sf", "script"),
            ("-lf", "leases"),
            ("-pf", "pid"),
        ] {
            command.arg(flag).arg(self.home.join(file));
        }
        let acks = format!("ACKS={}", self.home.join("acks").display());
        command.args(["--no-pid", "-e", &acks, mode, HOST_DEVICE]);
        Ok(Process::start(
            &self.host,
            "dhclient",
            command,
            &self.home.join("out"),
        )?)
    }

    fn acked_addresses(&self) -> Result<String> {
        Ok(fs::read_to_string(self.home.join("acks"))?)
    }

    /// Waits for DHCPACK number `index`, counted from zero, and returns its address.
    fn await_ack(&self, index: usize) -> Result<String> {
        let start = wait::monotonic_now();
        loop {
            if let Some(address) = self.acked_addresses()?.lines().nth(index) {
                return Ok(address.to_owned());
            }
            ensure!(elapsed_since(start) < DHCP_ACK_TIMEOUT, "no DHCPACK");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Creates a client that succeeds while the provider's lease `file` has an unexpired lease for the router.
pub(crate) fn wan_lease_checking_client(file: PathBuf) -> Client {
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
