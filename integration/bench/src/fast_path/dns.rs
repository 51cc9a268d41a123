//! `tandem lab bench dns`: compares the rate of cached DNS answers with that of dnsmasq on a Linux router.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::host::Host;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER};
use nix::unistd::Pid;
use runtime::Clock;

use super::routers::{RouterVariant, RunningRouter};
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, set_affinity};
use crate::peer::program_path;
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};

const MIN_RATE_RATIO_TO_DNSMASQ: f64 = 1.0;
const DNS_PORT: u16 = 53;
/// The number of different names, all of which are in the cache.
const CACHED_NAME_COUNT: u16 = 1_000;
/// The number of queries that the client keeps in progress.
const QUERIES_IN_PROGRESS: u16 = 100;
/// After this long without an answer, the client considers all its outstanding queries lost.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The address in every answer.
const ANSWER_IPV4_ADDRESS: [u8; 4] = [198, 51, 100, 80];
/// The two CPU cores on which the routers and the client may all run.
const CPU_CORE_IDS: [usize; 2] = [GENERATOR_CORE, NODE_CORE];

/// Options of `tandem lab bench dns`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 the target was met   1 it was missed, or the lab failed   2 a package is missing

Needs two cores.

Examples:
  tandem lab bench dns
  tandem lab bench dns --rounds 5 --json")]
pub(crate) struct DnsArgs {
    /// Duration of each measurement.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=60))]
    seconds: u8,
    /// Number of rounds. The target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

impl Benchmark for DnsArgs {
    fn programs(&self) -> Vec<Program> {
        vec![("dnsmasq", "dnsmasq-base"), ("nft", "nftables")]
    }

    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let span = Duration::from_secs(self.seconds.into());
        let routers = [RouterVariant::Tandem, RouterVariant::Linux];
        let measure = |router| measure_router(router, run.sandbox, span, run.clock);
        let [ours, theirs] = run.alternate(self.rounds, routers, measure)?;
        let target = MIN_RATE_RATIO_TO_DNSMASQ;
        let case = BenchCase::rates("cached answers", &ours, "dnsmasq on Linux", &theirs, target);
        Ok(Report::new("answers/s", [case]))
    }
}

/// Starts `router` and fills its cache. Returns its answers per second during `span`, with the resolver stopped.
fn measure_router(
    router: RouterVariant,
    sandbox: &Sandbox,
    span: Duration,
    clock: Clock,
) -> Result<f64> {
    let network = SingleNodeNetwork::build()?;
    set_affinity(Pid::from_raw(0), &CPU_CORE_IDS)?;
    let zone = format!(
        "--address=/example/{}",
        std::net::Ipv4Addr::from(ANSWER_IPV4_ADDRESS)
    );
    let resolver = start_dnsmasq(&network.traffic_sink, sandbox, &[&zone, "--local-ttl=3600"])?;
    let (mut running, _dnsmasq) = if router == RouterVariant::Linux {
        let running = RunningRouter::start(router, &network, sandbox)?;
        let options = [&format!("--server={SERVER}"), "--cache-size=10000"];
        let dnsmasq = start_dnsmasq(&network.node, sandbox, &options)?;
        (running, Some(dnsmasq))
    } else {
        let path = "config authority router single";
        let more = format!(
            "{path} dns server {SERVER}
             {path} node a device-interface lan network-interface lan dns-forwarder true\n"
        );
        let running = RunningRouter::start_tandem_node(&network, sandbox, &CPU_CORE_IDS, &more)?;
        (running, None)
    };
    set_affinity(Pid::from_raw(0), &CPU_CORE_IDS)?;
    let client = Client::new(&network.traffic_generator)?;
    client.fill_cache(clock)?;
    drop(resolver);
    let rate = client.measure_rate(span, clock)?;
    running.check_running()?;
    Ok(rate)
}

fn start_dnsmasq(host: &Host, sandbox: &Sandbox, options: &[&str]) -> Result<Process> {
    let mut command = Command::new(program_path("dnsmasq")?);
    command.args(["--no-daemon", "--conf-file=/dev/null", "--log-facility=-"]);
    command.args(["--no-resolv", "--no-hosts"]).args(options);
    let log = sandbox.directory().join("dnsmasq.log");
    Ok(Process::start(host, "dnsmasq", command, &log)?)
}

/// One host that queries the gateway from one socket.
struct Client {
    socket: UdpSocket,
    queries: Vec<Vec<u8>>,
}

impl Client {
    fn new(host: &Host) -> Result<Self> {
        let socket = host.run(|| UdpSocket::bind((CLIENT, 0)))??;
        socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        let query = |id: u16| {
            let header = [id, 0x0100, 1, 0, 0, 0].map(u16::to_be_bytes).concat();
            let question = format!("\x05n{id:04}\x07example\0\0\x01\0\x01");
            [header, question.into_bytes()].concat()
        };
        let queries = (0..CACHED_NAME_COUNT).map(query).collect();
        Ok(Self { socket, queries })
    }

    fn send(&self, query: &[u8]) -> Result<()> {
        self.socket.send_to(query, (LAN_GATEWAY, DNS_PORT))?;
        Ok(())
    }

    /// Waits for a response, and returns its DNS message ID if it contains the expected address.
    fn receive(&self) -> Result<Option<[u8; 2]>> {
        let mut buffer = [0; 512];
        match self.socket.recv(&mut buffer) {
            Ok(length) => {
                let response = buffer
                    .get(..length)
                    .filter(|it| it.ends_with(&ANSWER_IPV4_ADDRESS));
                Ok(response.and_then(<[u8]>::first_chunk).copied())
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn fill_cache(&self, clock: Clock) -> Result<()> {
        let deadline = clock.now() + WARM_UP_TIMEOUT;
        for query in &self.queries {
            self.send(query)?;
            loop {
                ensure!(clock.now() < deadline, "the router does not resolve names");
                match self.receive()? {
                    Some(id) if query.starts_with(&id) => break,
                    Some(_) => {}
                    None => self.send(query)?,
                }
            }
        }
        Ok(())
    }

    /// Keeps a fixed number of queries outstanding during `span`, by sending a new one after each answer. Returns the
    /// correct answers per second.
    fn measure_rate(&self, span: Duration, clock: Clock) -> Result<f64> {
        let mut queries = self.queries.iter().cycle();
        let (start, mut answers, mut due) = (clock.now(), 0_u32, QUERIES_IN_PROGRESS);
        while clock.now() < start + span {
            for query in queries.by_ref().take(due.into()) {
                self.send(query)?;
            }
            let is_answered = self.receive()?.is_some();
            answers += u32::from(is_answered);
            due = if is_answered { 1 } else { QUERIES_IN_PROGRESS };
        }
        ensure!(answers > 0, "the router does not answer from its cache");
        Ok(f64::from(answers) / (clock.now() - start).as_secs_f64())
    }
}
