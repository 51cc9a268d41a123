//! Runs dhclient, dig and a provider's dnsmasq on lab hosts, with files of their own.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration::{packages, wait};
use lab::host::Host;
use lab::process::Process;

use crate::gateway::run_on_host;

/// A running dhclient, which sets its host's address and default route.
pub(crate) struct Dhclient {
    process: Process,
    home: PathBuf,
    device: String,
}

impl Dhclient {
    /// Starts dhclient on `device` of `host`, with its files below `directory`. It sends the host's name.
    pub(crate) fn start(host: &Host, device: &str, directory: &Path) -> Result<Self> {
        let home = directory.join(format!("dhclient-{}", host.name()));
        fs::create_dir(&home)?;
        fs::write(home.join("script"), include_str!("dhclient-script.sh"))?;
        fs::set_permissions(home.join("script"), fs::Permissions::from_mode(0o755))?;
        let settings = "option routes code 121 = array of unsigned integer 8; also request routes, ntp-servers, smtp-server, interface-mtu;";
        fs::write(
            home.join("conf"),
            format!(
                "send host-name \"{}\"; initial-interval 1; backoff-cutoff 2; retry 1; {settings}\n",
                host.name()
            ),
        )?;
        fs::write(home.join("leases"), "")?;
        let process = spawn_dhclient(host, &home, &["-d", device])?;
        Ok(Self {
            process,
            home,
            device: device.to_owned(),
        })
    }

    /// The value of a dhclient script variable for the current lease, such as `new_routers`.
    pub(crate) fn lease_variable(&self, name: &str) -> Result<String> {
        let text = fs::read_to_string(self.home.join("lease"))
            .with_context(|| self.process.log_tail(8))?;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value
            .map(str::to_owned)
            .with_context(|| format!("no {name} in {text}"))
    }

    /// Waits for a lease, and returns its address.
    pub(crate) fn wait_for_address(&self) -> Result<Ipv4Addr> {
        wait::until("a lease", || {
            Ok(Some(self.lease_variable("new_ip_address")?.parse()?))
        })
    }

    /// Waits for the next lease renewal, and returns the leased address. The lease time must be below a minute.
    pub(crate) fn wait_for_renewal(&self) -> Result<Ipv4Addr> {
        let before = self.lease_variable("new_expiry").ok();
        wait::until_true("a renewal", || {
            Ok(Some(self.lease_variable("new_expiry")?) != before)
        })?;
        self.wait_for_address()
    }

    /// Sends a DHCPRELEASE and stops.
    pub(crate) fn release(mut self, host: &Host) -> Result<()> {
        self.process.kill()?;
        fs::remove_file(self.home.join("pid"))?;
        ensure!(
            spawn_dhclient(host, &self.home, &["-r", &self.device])?
                .wait()?
                .success()
        );
        Ok(())
    }
}

fn spawn_dhclient(host: &Host, home: &Path, arguments: &[&str]) -> Result<Process> {
    let mut command = Command::new(packages::find_program("dhclient")?);
    for (flag, file) in [
        ("-cf", "conf"),
        ("-sf", "script"),
        ("-lf", "leases"),
        ("-pf", "pid"),
    ] {
        command.arg(flag).arg(home.join(file));
    }
    command
        .arg("-e")
        .arg(format!("LEASE={}", home.join("lease").display()))
        .args(arguments);
    Ok(Process::start(
        host,
        "dhclient",
        command,
        &home.join("log"),
    )?)
}

/// Waits until `server` answers `query`, which may include options of dig, with `expected`.
pub(crate) fn wait_for_dns_answer(
    host: &Host,
    server: impl Into<IpAddr>,
    query: &str,
    expected: &str,
) -> Result<()> {
    let line = format!("dig -r +short +time=1 +tries=1 @{} {query}", server.into());
    wait::until_true(&line, || {
        let answer = run_on_host(host, &line)?;
        ensure!(answer.trim() == expected, "{answer:?}");
        Ok(true)
    })
}

/// Starts a dnsmasq with no upstream resolver, and `options` such as `--dhcp-range` and `--address`.
pub(crate) fn start_dnsmasq(host: &Host, directory: &Path, options: &str) -> Result<Process> {
    let mut command = Command::new(packages::find_program("dnsmasq")?);
    command.args([
        "--no-daemon",
        "--conf-file=/dev/null",
        "--log-facility=-",
        "--no-resolv",
        "--no-hosts",
        "--no-ping",
        "--leasefile-ro",
        "--dhcp-authoritative",
    ]);
    command.args(options.split_whitespace());
    Ok(Process::start(
        host,
        "dnsmasq",
        command,
        &directory.join(format!("dnsmasq-{}.log", host.name())),
    )?)
}
