//! Adds conntrackd and a standby to the Linux router of the session setup benchmark.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::process::Process;
use lab::topology::pair_witness::ip_prefix;

use super::BenchContext;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};
use crate::peer::{program_path, run_for_stdout};
use crate::replication::conntrackd::{
    CONNTRACKD_CONNECT_WAIT, CacheMode, conntrackd_conf, ha_address, parse_external_cache_size,
};

pub(super) const CONNTRACKD_LABEL: &str = "conntrack + NAT + conntrackd";

/// Size of conntrackd's netlink buffer. It holds the events of a whole run, because the kernel opens sessions faster
/// than conntrackd reads them.
const NETLINK_BUFFER_BYTES: u32 = 1_000_000_000;

/// The conntrackd processes of the Linux router and its standby, which are killed on drop.
pub(super) struct Conntrackd {
    standby: Host,
    standby_file: PathBuf,
    _daemons: Vec<Process>,
}

impl Conntrackd {
    /// Starts conntrackd on `router`, where it shares the measured core, and on a new standby host on the other core.
    pub(super) fn start(router: &Host, measurement: &BenchContext<'_>) -> Result<Self> {
        let standby = Host::new("standby")?;
        DirectLink::between(router, &standby, "ha0")?;
        let home = |number: u8| {
            measurement
                .sandbox
                .directory()
                .join(format!("conntrackd-{number}"))
        };
        let file = |number| home(number).join("conntrackd.conf");
        let mut daemons = Vec::new();
        for (number, host, core) in [(2, &standby, NODE_CORE), (1, router, GENERATOR_CORE)] {
            host.apply(&[NetChange::Address("ha0", ip_prefix(ha_address(number), 24))])?;
            let home = home(number);
            if home.exists() {
                std::fs::remove_dir_all(&home)?;
            }
            std::fs::create_dir(&home)?;
            std::fs::write(
                file(number),
                conntrackd_conf(&home, number, CacheMode::Cache, NETLINK_BUFFER_BYTES),
            )?;
            let mut command = Command::new(program_path("conntrackd")?);
            command.arg("-C").arg(file(number));
            pin_to_core(core)?;
            let daemon = Process::start(host, "conntrackd", command, &home.join("log"))?;

            // At its default real-time priority, conntrackd would starve the thread that stops the generator,
            // and would be charged for the packets that keep circulating.
            measurement.wait_until("conntrackd to start", || {
                Ok(daemon.log_tail(5).contains("starting in console mode"))
            })?;
            run_for_stdout(
                host,
                "chrt",
                &["--other", "--pid", "0", &daemon.id().to_string()],
            )?;
            daemons.push(daemon);
        }
        std::thread::sleep(CONNTRACKD_CONNECT_WAIT);
        Ok(Self {
            standby,
            standby_file: file(2),
            _daemons: daemons,
        })
    }

    /// The number of sessions in the external cache of the standby's conntrackd.
    pub(super) fn replicated_sessions(&self) -> Result<u64> {
        let file = self
            .standby_file
            .to_str()
            .context("the lab's path is not UTF-8")?;
        parse_external_cache_size(&run_for_stdout(
            &self.standby,
            "conntrackd",
            &["-C", file, "-s"],
        )?)
    }
}
