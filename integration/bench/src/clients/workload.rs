//! Runs iperf3, wrk and their servers on the lab's hosts.

use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::host::Host;
use lab::process::Process;
use lab::topology::PairNetwork;
use lab::topology::pair_witness::SERVER;
use runtime::Clock;
use serde_json::Value;

use super::short_connection;
use crate::peer::{program_path, run_for_stdout};

const SERVER_START_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before a run, in which iperf3 reopens its listening socket.
const PAUSE_BEFORE_RUN: Duration = Duration::from_millis(200);

const NGINX_CONFIG: &str = "daemon off; master_process off; pid nginx.pid; error_log stderr;
events { worker_connections 8192; }
http {
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    server { listen 80 backlog=4096; return 200 ok; }
}
";

/// The iperf3 and nginx server processes, which are killed on drop.
pub(super) struct Servers {
    iperf: Process,
    nginx: Process,
}

impl Servers {
    /// Starts iperf3 and nginx on the server host, and waits until the client can connect through the router.
    pub(super) fn start(network: &PairNetwork, directory: &Path, clock: Clock) -> Result<Self> {
        std::fs::write(directory.join("nginx.conf"), NGINX_CONFIG)?;
        let start = |name: &str, arguments: &[&str]| -> Result<Process> {
            let log = directory.join(format!("{name}.log"));
            std::fs::write(&log, "")?;
            let mut command = Command::new(program_path(name)?);
            command.args(arguments).current_dir(directory);
            Ok(Process::start(&network.server, name, command, &log)?)
        };
        let servers = Self {
            iperf: start("iperf3", &["--server", "--forceflush"])?,
            nginx: start("nginx", &["-p", ".", "-c", "nginx.conf"])?,
        };
        let deadline = clock.now() + SERVER_START_TIMEOUT;
        let connects =
            || TcpStream::connect_timeout(&(SERVER, 80).into(), PAUSE_BEFORE_RUN).is_ok();
        while !(servers.iperf.log_tail(5).contains("listening") && network.client.run(connects)?) {
            ensure!(
                clock.now() < deadline,
                "the servers are unreachable: {}\n{}",
                servers.iperf.log_tail(5),
                servers.nginx.log_tail(5)
            );
            std::thread::sleep(PAUSE_BEFORE_RUN);
        }
        Ok(servers)
    }
}

/// Runs iperf3 on `client` with further `options`, and returns the received rate in Mbit/s.
pub(crate) fn iperf_mbps(
    client: &Host,
    server: Ipv4Addr,
    seconds: u8,
    options: &[&str],
) -> Result<f64> {
    let [server, duration, limit] = [
        server.to_string(),
        seconds.to_string(),
        (u16::from(seconds) + 20).to_string(),
    ];
    let arguments = [limit.as_str(), "iperf3", "-Jc", &server, "-t", &duration];
    let text = run_for_stdout(client, "timeout", &[&arguments, options].concat())?;
    let report: Value = serde_json::from_str(&text)?;
    let rate = report
        .pointer("/end/sum_received/bits_per_second")
        .and_then(Value::as_f64);
    Ok(rate.with_context(|| format!("iperf3 reported no rate: {text}"))? / 1e6)
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, clap::ValueEnum)]
pub(super) enum Workload {
    /// One iperf3 stream.
    Bulk,
    /// wrk with 32 persistent connections.
    KeepAlive,
    /// wrk with 32 connections at a time, and one request on each.
    NewConnections,
    /// The time of a connection with one request, while no other is open.
    ShortConnection,
}

/// The results of one workload, with one element per round.
#[derive(Default)]
pub(super) struct Samples {
    /// The rates, or the median times in microseconds.
    pub(super) values: Vec<f64>,
    /// The 99th percentiles of the times; empty for a rate.
    pub(super) p99_us: Vec<f64>,
}

impl Workload {
    /// All workloads. The one that leaves the most sessions behind is last.
    pub(super) const ALL: [Self; 4] = [
        Self::Bulk,
        Self::KeepAlive,
        Self::ShortConnection,
        Self::NewConnections,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Bulk => "iperf3, Mbit/s",
            Self::KeepAlive => "wrk keep-alive, requests/s",
            Self::NewConnections => "wrk new connections, requests/s",
            Self::ShortConnection => "one short connection",
        }
    }

    /// Runs the client `rounds` times.
    pub(super) fn measure(self, network: &PairNetwork, rounds: u8, seconds: u8) -> Result<Samples> {
        let mut samples = Samples::default();
        for _ in 0..rounds {
            std::thread::sleep(PAUSE_BEFORE_RUN);
            samples.values.push(match self {
                Self::Bulk => iperf_mbps(&network.client, SERVER, seconds, &[])?,
                Self::KeepAlive => wrk_rate(network, seconds, "Connection: keep-alive")?,
                Self::NewConnections => wrk_rate(network, seconds, "Connection: close")?,
                Self::ShortConnection => {
                    let (median, p99) = network
                        .client
                        .run(|| short_connection::median_and_p99_us(seconds))??;
                    samples.p99_us.push(p99);
                    median
                }
            });
        }
        Ok(samples)
    }
}

/// Runs wrk with an HTTP `header`, and returns the requests per second.
fn wrk_rate(network: &PairNetwork, seconds: u8, header: &str) -> Result<f64> {
    let [server, duration, limit] = [
        SERVER.to_string(),
        seconds.to_string(),
        (u16::from(seconds) + 20).to_string(),
    ];
    let url = format!("http://{server}/");
    let text = run_for_stdout(
        &network.client,
        "timeout",
        &[
            &limit, "wrk", "-t1", "-c32", "-d", &duration, "-H", header, &url,
        ],
    )?;
    for line in text.lines().filter(|line| line.contains("Socket errors")) {
        eprintln!("wrk: {}", line.trim());
    }
    let rate = text
        .lines()
        .find_map(|line| line.strip_prefix("Requests/sec:")?.trim().parse().ok());
    rate.with_context(|| format!("wrk reported no rate: {text}"))
}
