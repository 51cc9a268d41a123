//! The baseline: two kernel routers with conntrackd in its reliable mode, and a generator of first packets.
//!
//! ```text
//!  generator ── lan0 ── router 1 (conntrack, source NAT) ── wan0 ── sink
//!                          │ ha0: conntrackd, FT-FW
//!                       router 2
//! ```

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ipnet::{IpNet, Ipv4Net};
use runtime::Clock;
use serde::Serialize;

use super::super::forwarding::session::device_mac;
use super::super::peer::{MissingPackages, check_programs, program_path, run_to_completion};
use super::frames::{FRAME_BYTES, FrameBuilder};
use super::tandem::{MIN_ACHIEVED_TO_OFFERED_RATIO, count_to_f64};
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::process::Process;
use lab::progress::Progress;
use lab::sys::{FrameSender, MAX_SEND_BATCH};

/// The label of the conntrackd baseline in benchmark reports.
pub(super) const CONNTRACKD_REPORT_LABEL: &str = "conntrackd FT-FW";
/// The required programs and their Debian packages.
const REQUIRED_PROGRAMS: [(&str, &str); 3] = [
    ("conntrackd", "conntrackd"),
    ("conntrack", "conntrack"),
    ("nft", "nftables"),
];
/// Time after the load ends by which the standby must have every connection, the same as for Tandem.
const STANDBY_CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// The number of conntrack entries that may belong to conntrackd's own replication traffic instead of the test load.
const MAX_CONNTRACKD_OWN_CONNECTIONS: u64 = 4;
/// Time limit for conntrackd to start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time allowed for the two conntrackd daemons to connect.
pub(crate) const CONNTRACKD_CONNECT_WAIT: Duration = Duration::from_secs(1);
/// How long the generator sleeps when no frame is due.
const GENERATOR_IDLE_SLEEP: Duration = Duration::from_millis(1);
const WAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const SINK_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 10);

/// Where the standby stores replicated entries.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
pub(crate) enum CacheMode {
    /// In the daemon's external cache, until a takeover commits it.
    Cache,
    /// Directly in the kernel's conntrack table. Only in this mode does a takeover copy nothing, as in Tandem.
    Kernel,
}

impl CacheMode {
    pub(super) const fn description(self) -> &'static str {
        match self {
            Self::Cache => "external cache",
            Self::Kernel => "straight into the kernel",
        }
    }
}

/// The result of offering one connection rate to conntrackd.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ConntrackdRateResult {
    pub(super) keeps: CacheMode,
    pub(super) offered_per_second: u64,
    pub(super) created_per_second: f64,
    pub(super) created: u64,
    pub(super) held_after_a_second: u64,
    pub(super) holds: bool,
}

/// Checks that conntrackd, conntrack and nft are installed.
pub(super) fn check_installed() -> Result<(), MissingPackages> {
    check_programs(&REQUIRED_PROGRAMS)
}

/// The size limit of the kernel's conntrack table (`nf_conntrack_max`).
pub(crate) fn read_nf_conntrack_max() -> anyhow::Result<u64> {
    let text = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_max")
        .context("the kernel tracks no connections")?;
    Ok(text.trim().parse()?)
}

/// Starts a fresh pair of conntrackd routers, and offers `count` new connections at `rate` per second.
pub(super) fn measure_replication_at_rate(
    home: PathBuf,
    cache_mode: CacheMode,
    (rate, count): (u64, u64),
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<ConntrackdRateResult> {
    let mut routers = ConntrackdRouters::start(home, cache_mode, clock)?;
    let gateway = device_mac(&routers.active, "lan0")?;
    let frames = FrameBuilder::new(gateway)?;
    let seconds = routers
        .generator
        .run(|| send_session_opening_packets(&frames, rate, count, clock))??
        .as_secs_f64();
    std::thread::sleep(STANDBY_CATCH_UP_TIME);
    let held = routers.count_standby_connections()?;
    let created = conntrack_entry_count(&routers.active)?;
    let created_per_second = count_to_f64(count) / seconds;
    let step = ConntrackdRateResult {
        keeps: cache_mode,
        offered_per_second: rate,
        created_per_second,
        created,
        held_after_a_second: held,
        // Frames that the kernel dropped before tracking them do not count against conntrackd.
        holds: created_per_second >= MIN_ACHIEVED_TO_OFFERED_RATIO * count_to_f64(rate)
            && count_to_f64(created) >= MIN_ACHIEVED_TO_OFFERED_RATIO * count_to_f64(count)
            && held + MAX_CONNTRACKD_OWN_CONNECTIONS >= created,
    };
    progress.print_step(&format!(
        "{CONNTRACKD_REPORT_LABEL}, {}: {rate} sessions/s: {:.0}/s created, standby holds {held} of {count} after 1 s; {}",
        cache_mode.description(),
        step.created_per_second,
        if step.holds { "holds" } else { "does not hold" }
    ));
    Ok(step)
}

/// Sends the first packets of `count` sessions at a constant rate, and returns the elapsed time.
fn send_session_opening_packets(
    frames: &FrameBuilder,
    rate: u64,
    count: u64,
    clock: Clock,
) -> anyhow::Result<Duration> {
    let link = FrameSender::open("lan0").context("the generator has no packet socket")?;
    let started = clock.now();
    let mut sent = 0;
    let mut batch: Vec<[u8; FRAME_BYTES]> = Vec::with_capacity(MAX_SEND_BATCH);
    while sent < count {
        let elapsed = (clock.now() - started).as_nanos();
        let due = u64::try_from(elapsed * u128::from(rate) / 1_000_000_000)?.min(count);
        if due == sent {
            std::thread::sleep(GENERATOR_IDLE_SLEEP);
            continue;
        }
        batch.clear();
        for number in (sent..due).take(MAX_SEND_BATCH) {
            batch.push(frames.for_session(number)?);
        }
        sent += u64::try_from(link.send(&batch)?)?;
    }
    Ok(clock.now() - started)
}

struct ConntrackdRouters {
    generator: Host,
    active: Host,
    standby: Host,
    _sink: Host,
    cache_mode: CacheMode,
    home: PathBuf,
    clock: Clock,
    daemons: Vec<Process>,
}

impl ConntrackdRouters {
    fn start(home: PathBuf, cache_mode: CacheMode, clock: Clock) -> anyhow::Result<Self> {
        let [generator, active, standby, sink] = [
            Host::new("generator")?,
            Host::new("router-1")?,
            Host::new("router-2")?,
            Host::new("sink")?,
        ];
        DirectLink::between(&generator, &active, "lan0")?;
        DirectLink::between(&active, &sink, "wan0")?;
        DirectLink::between(&standby, &active, "ha0")?;
        configure_hosts(&active, &standby, &sink)?;
        let mut routers = Self {
            generator,
            active,
            standby,
            _sink: sink,
            cache_mode,
            home,
            clock,
            daemons: Vec::new(),
        };
        let daemons = [
            routers.launch_conntrackd(&routers.active, 1)?,
            routers.launch_conntrackd(&routers.standby, 2)?,
        ];
        routers.daemons = daemons.into();
        std::thread::sleep(CONNTRACKD_CONNECT_WAIT);
        Ok(routers)
    }

    fn router_directory(&self, number: u8) -> PathBuf {
        self.home.join(number.to_string())
    }

    /// Loads the NAT rules on `host`, then starts conntrackd and waits for its control socket.
    fn launch_conntrackd(&self, host: &Host, number: u8) -> anyhow::Result<Process> {
        let home = self.router_directory(number);
        std::fs::create_dir_all(&home)?;
        let rules = home.join("nat.nft");
        std::fs::write(&rules, nat_rules())?;
        let rules = rules.to_str().context("a path of the laboratory is text")?;
        run_to_completion(
            host,
            "nft",
            Command::new(program_path("nft")?),
            &["-f", rules],
            &home,
        )?;
        let file = home.join("conntrackd.conf");
        std::fs::write(
            &file,
            conntrackd_conf(&home, number, self.cache_mode, 16 << 20),
        )?;
        let mut command = Command::new(program_path("conntrackd")?);
        command.arg("-C").arg(&file);
        let daemon = Process::start(host, "conntrackd", command, &home.join("log"))?;
        let deadline = self.clock.now() + START_TIMEOUT;
        while !home.join("conntrackd.ctl").exists() {
            let words = daemon.log_tail(6);
            ensure!(
                self.clock.now() < deadline,
                "cannot start conntrackd: {words}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(daemon)
    }

    /// The number of connections on the standby. Fails if a daemon has exited.
    fn count_standby_connections(&mut self) -> anyhow::Result<u64> {
        for daemon in &mut self.daemons {
            let words = daemon.log_tail(6);
            ensure!(daemon.try_wait()?.is_none(), "conntrackd exited: {words}");
        }
        match self.cache_mode {
            CacheMode::Kernel => conntrack_entry_count(&self.standby),
            CacheMode::Cache => {
                let file = self.router_directory(2).join("conntrackd.conf");
                let mut command = Command::new(program_path("conntrackd")?);
                command.arg("-C").arg(file).arg("-s");
                parse_external_cache_size(&command_stdout(&self.standby, command)?)
            }
        }
    }
}

/// The size of the external cache in the output of `conntrackd -s`.
pub(crate) fn parse_external_cache_size(statistics: &str) -> anyhow::Result<u64> {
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

/// The number of entries in a router's kernel conntrack table.
fn conntrack_entry_count(host: &Host) -> anyhow::Result<u64> {
    let mut command = Command::new(program_path("conntrack")?);
    command.arg("-C");
    Ok(command_stdout(host, command)?.trim().parse()?)
}

fn command_stdout(host: &Host, mut command: Command) -> anyhow::Result<String> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let output = host.spawn(command)?.wait_with_output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn configure_hosts(active: &Host, standby: &Host, sink: &Host) -> anyhow::Result<()> {
    let net = |address: Ipv4Addr, length| IpNet::V4(Ipv4Net::new_assert(address, length));
    active.apply(&[
        NetChange::Address("lan0", net(Ipv4Addr::new(198, 18, 0, 1), 16)),
        NetChange::Address("wan0", net(WAN_ADDRESS, 24)),
        NetChange::Address("ha0", net(ha_address(1), 24)),
        NetChange::Route {
            to: net(Ipv4Addr::new(198, 51, 100, 0), 24),
            via: SINK_ADDRESS.into(),
        },
    ])?;
    standby.apply(&[NetChange::Address("ha0", net(ha_address(2), 24))])?;
    // The sink stands in for all WAN servers and sends no replies.
    sink.apply(&[NetChange::Address("wan0", net(SINK_ADDRESS, 24))])?;
    let servers = (26_u8..=250).step_by(16);
    let servers: Vec<_> = servers
        .map(|last| net(Ipv4Addr::new(203, 0, 113, last), 32))
        .collect();
    for server in servers {
        sink.apply(&[NetChange::Address("wan0", server)])?;
    }
    for setting in ["all", "default", "lan0"] {
        active.set_sysctl(&format!("ipv4.conf.{setting}.rp_filter"), "0")?;
    }
    // Rate-limit ICMP port unreachable errors, which end no connection but cost CPU time.
    sink.set_sysctl("ipv4.icmp_ratemask", "65535")?;
    sink.set_sysctl("ipv4.icmp_ratelimit", "1000000")?;
    Ok(active.enable_forwarding()?)
}

pub(crate) const fn ha_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 0, number)
}

fn nat_rules() -> String {
    format!(
        "table ip nat {{
    chain postrouting {{
        type nat hook postrouting priority srcnat;
        oifname \"wan0\" ip saddr 198.18.0.0/16 snat to {WAN_ADDRESS}
    }}
}}
"
    )
}

/// Builds `conntrackd.conf`. Tables and buffers are sized for the offered load; other settings match the failover
/// benchmark.
pub(crate) fn conntrackd_conf(
    home: &Path,
    number: u8,
    cache_mode: CacheMode,
    netlink_bytes: u32,
) -> String {
    let netlink_limit = netlink_bytes.max(64 << 20);
    let (local, remote) = (ha_address(number), ha_address(3 - number));
    let home = home.display();
    let external = match cache_mode {
        CacheMode::Cache => "Off",
        CacheMode::Kernel => "On",
    };
    format!(
        "Sync {{
    Mode FTFW {{
        ResendQueueSize 524288
        ACKWindowSize 300
        DisableExternalCache {external}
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
    NetlinkBufferSize {netlink_bytes}
    NetlinkBufferSizeMaxGrowth {netlink_limit}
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
