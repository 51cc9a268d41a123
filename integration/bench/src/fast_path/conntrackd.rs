//! Adds conntrackd and a standby to the Linux router of the session setup benchmark.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::process::Process;
use lab::topology::pair_witness::ip_prefix;

use super::BenchContext;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};
use crate::peer::{program_path, run_for_stdout};

pub(super) const CONNTRACKD_LABEL: &str = "conntrack + NAT + conntrackd";

/// Size of conntrackd's netlink buffer. It holds the events of a whole run, because the kernel opens sessions faster
/// than conntrackd reads them.
const NETLINK_BUFFER_BYTES: u32 = 1_000_000_000;
/// Time allowed for the two daemons to connect.
const CONNTRACKD_CONNECT_WAIT: Duration = Duration::from_secs(1);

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
            std::fs::write(file(number), conntrackd_conf(&home, number))?;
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

/// The size of the external cache in the output of `conntrackd -s`.
fn parse_external_cache_size(statistics: &str) -> Result<u64> {
    let (_, external) = statistics
        .split_once("cache external")
        .context("conntrackd has no external cache")?;
    let line = external
        .lines()
        .find(|line| line.contains("current active"));
    let count = line.and_then(|line| line.split_whitespace().last());
    Ok(count
        .context("conntrackd did not report the cache size")?
        .parse()?)
}

const fn ha_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 0, number)
}

/// Tables and buffers are sized for the offered load. The other settings match the failover benchmark.
fn conntrackd_conf(home: &Path, number: u8) -> String {
    let (local, remote) = (ha_address(number), ha_address(3 - number));
    let home = home.display();
    format!(
        "Sync {{
    Mode FTFW {{
        ResendQueueSize 524288
        ACKWindowSize 300
        DisableExternalCache Off
    }}
    UDP {{
        IPv4_address {local}
        IPv4_Destination_Address {remote}
        Port 3780
        Interface ha0
        SndSocketBuffer 16777216
        RcvSocketBuffer 16777216
        Checksum on
    }}
}}
General {{
    Systemd off
    HashSize 262144
    HashLimit 1048576
    LogFile {home}/conntrackd.messages
    LockFile {home}/conntrackd.lock
    UNIX {{
        Path {home}/conntrackd.ctl
    }}
    NetlinkBufferSize {NETLINK_BUFFER_BYTES}
    NetlinkBufferSizeMaxGrowth {NETLINK_BUFFER_BYTES}
    Filter From Userspace {{
        Protocol Accept {{
            TCP
            UDP
        }}
        Address Ignore {{
            IPv4_address 127.0.0.1
            IPv4_address {local}
            IPv4_address {remote}
        }}
    }}
}}
"
    )
}
