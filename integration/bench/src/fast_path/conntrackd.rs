//! Adds conntrackd and a standby to the Linux router of the session setup benchmark.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use lab::host::{Change, Host};
use lab::link::Wire;
use lab::process::Process;
use lab::topology::pair_witness::net;

use super::Measurement;
use crate::forwarding::{LAB_CORE, NODE_CORE, pin};
use crate::peer::{output, program};
use crate::replication::conntrackd::{
    CONNECT_DELAY, CacheMode, configuration, external_entries, ha_address,
};

pub(super) const NAME: &str = "conntrack + NAT + conntrackd";

/// Holds the events of a whole run, because the kernel opens sessions faster than conntrackd reads them.
const NETLINK_BUFFER_BYTES: u32 = 1_000_000_000;

/// Both daemons, which are killed on drop.
pub(super) struct Conntrackd {
    standby: Host,
    standby_file: PathBuf,
    _daemons: Vec<Process>,
}

impl Conntrackd {
    /// The daemon of `router` shares the measured core. The standby has the other core.
    pub(super) fn start(router: &Host, measurement: &Measurement<'_>) -> Result<Self> {
        let standby = Host::new("standby")?;
        Wire::between(router, &standby, "ha0")?;
        let home = |number: u8| {
            measurement
                .sandbox
                .directory()
                .join(format!("conntrackd-{number}"))
        };
        let file = |number| home(number).join("conntrackd.conf");
        let mut daemons = Vec::new();
        for (number, host, core) in [(2, &standby, NODE_CORE), (1, router, LAB_CORE)] {
            host.apply(&[Change::Address("ha0", net(ha_address(number), 24))])?;
            let home = home(number);
            if home.exists() {
                std::fs::remove_dir_all(&home)?;
            }
            std::fs::create_dir(&home)?;
            std::fs::write(
                file(number),
                configuration(&home, number, CacheMode::Cache, NETLINK_BUFFER_BYTES),
            )?;
            let mut command = Command::new(program("conntrackd")?);
            command.arg("-C").arg(file(number));
            pin(core)?;
            let daemon = Process::start(host, "conntrackd", command, &home.join("log"))?;

            // At its default real-time priority, conntrackd would starve the thread that stops the generator,
            // and would be charged for the packets that keep circulating.
            measurement.wait_until("conntrackd to start", || {
                Ok(daemon.log_tail(5).contains("starting in console mode"))
            })?;
            output(
                host,
                "chrt",
                &["--other", "--pid", "0", &daemon.id().to_string()],
            )?;
            daemons.push(daemon);
        }
        std::thread::sleep(CONNECT_DELAY);
        Ok(Self {
            standby,
            standby_file: file(2),
            _daemons: daemons,
        })
    }

    /// The sessions that the standby holds.
    pub(super) fn replicated(&self) -> Result<u64> {
        let file = self
            .standby_file
            .to_str()
            .context("the lab's path is not UTF-8")?;
        external_entries(&output(&self.standby, "conntrackd", &["-C", file, "-s"])?)
    }
}
