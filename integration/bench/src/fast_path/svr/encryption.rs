//! iperf3 through two routers that encrypt: Tandem peers with key pairs, then Linux with wireguard-go. Both use the same two cores.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::SvrOptions;
use nix::unistd::Pid;
use serde_json::Value;

use super::chain::RouterChain;
use crate::fast_path::BenchContext;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, set_affinity};
use crate::peer::{program_path, run_for_stdout};
use crate::report::BenchCase;

const IPERF_ROUNDS: u16 = 3;
const MIN_SPEEDUP_OVER_WIREGUARD_GO: f64 = 2.0;

/// A wireguard-go process. Dropping it ends the process in a way that removes its control socket.
struct WireguardProcess {
    process: Process,
    device: String,
}

impl Drop for WireguardProcess {
    fn drop(&mut self) {
        let _ended = self.process.terminate().and_then(|()| self.process.wait());
    }
}

impl BenchContext<'_> {
    /// `has_router_tso` gives the hub's device towards the server the segmentation offload that most NICs have.
    pub(super) fn encrypted_throughput(&self, has_router_tso: bool) -> Result<BenchCase> {
        let ours = {
            let mut chain = RouterChain::build(self.sandbox)?;
            chain.start(Some(SvrOptions {
                encrypted: true,
                uses_key_pairs: true,
                ..SvrOptions::default()
            }))?;
            set_affinity(Pid::from_raw(0), &[GENERATOR_CORE, NODE_CORE])?;
            self.measure_iperf(&chain, has_router_tso)?
        };
        let chain = RouterChain::build(self.sandbox)?;
        chain.configure_linux()?;
        let (branch, hub) = (&chain.branch.host, &chain.hub.host);
        let (near, far) = (
            self.start_wireguard(branch, 1)?,
            self.start_wireguard(hub, 2)?,
        );
        add_wireguard_peer(
            (branch, &near.device),
            (hub, &far.device),
            "198.51.100.2:51820",
            "203.0.113.0/24",
        )?;
        add_wireguard_peer(
            (hub, &far.device),
            (branch, &near.device),
            "198.51.100.1:51820",
            "192.0.2.0/24",
        )?;
        let theirs = self.measure_iperf(&chain, has_router_tso)?;
        let variant = if has_router_tso {
            ", TSO at the hub"
        } else {
            ""
        };
        Ok(BenchCase::rates(
            &format!("encrypted iperf3{variant}, Mbit/s"),
            &ours,
            "wireguard-go",
            &theirs,
            MIN_SPEEDUP_OVER_WIREGUARD_GO,
        ))
    }

    fn start_wireguard(&self, host: &Host, number: u8) -> Result<WireguardProcess> {
        // The control sockets of all namespaces share one directory.
        let device = format!("wg{:012x}", RandomState::new().hash_one(number) >> 16);
        let directory = self.sandbox.directory();
        let key = directory.join(format!("{device}.key"));
        std::fs::write(&key, run_for_stdout(host, "wg", &["genkey"])?)?;
        let process = start_program(
            host,
            "wireguard-go",
            &["--foreground", &device],
            &directory.join(format!("{device}.log")),
        )?;
        self.wait_until("wireguard-go to start", || {
            Ok(run_for_stdout(
                host,
                "wg",
                &[
                    "set",
                    &device,
                    "listen-port",
                    "51820",
                    "private-key",
                    &key.to_string_lossy(),
                ],
            )
            .is_ok())
        })?;
        run_for_stdout(host, "ip", &["link", "set", &device, "up"])?;
        Ok(WireguardProcess { process, device })
    }

    /// Runs iperf3 through `chain`, between hosts with the default offloads of a veth, and returns each round's rate in
    /// Mbit/s.
    fn measure_iperf(&self, chain: &RouterChain, has_router_tso: bool) -> Result<Vec<f64>> {
        let hosts = [(&chain.generator, "lan0"), (&chain.sink, "wan0")];
        let router = has_router_tso.then_some((&chain.hub.host, "wan0"));
        for (host, device) in hosts.into_iter().chain(router) {
            run_for_stdout(
                host,
                "ethtool",
                &["-K", device, "tx", "on", "tso", "on", "gso", "on"],
            )?;
        }
        let listener = chain
            .sink
            .run(|| std::net::TcpListener::bind((SERVER, 0)))??;
        let address = listener.local_addr()?;
        self.wait_until("the routers to forward", || {
            Ok(chain.generator.run(|| {
                std::net::TcpStream::connect_timeout(&address, Duration::from_millis(300)).is_ok()
            })?)
        })?;
        let [server, seconds, limit] = [
            SERVER.to_string(),
            self.seconds.to_string(),
            (self.seconds + 20).to_string(),
        ];
        let round = |number: u16| -> Result<f64> {
            let (port, log) = (
                (5_201 + number).to_string(),
                self.sandbox.directory().join("iperf3.log"),
            );
            std::fs::write(&log, "")?;
            let process = start_program(
                &chain.sink,
                "iperf3",
                &["--server", "--forceflush", "-p", &port],
                &log,
            )?;
            self.wait_until("iperf3 to listen", || {
                Ok(process.log_tail(5).contains("listening"))
            })?;
            let text = run_for_stdout(
                &chain.generator,
                "timeout",
                &[
                    &limit, "iperf3", "-Jc", &server, "-p", &port, "-t", &seconds,
                ],
            )?;
            let report: Value = serde_json::from_str(&text)?;
            let rate = report
                .pointer("/end/sum_received/bits_per_second")
                .and_then(Value::as_f64);
            Ok(rate.with_context(|| format!("iperf3 reported no rate: {text}"))? / 1e6)
        };
        (0..IPERF_ROUNDS).map(round).collect()
    }
}

fn start_program(host: &Host, name: &str, arguments: &[&str], log: &Path) -> Result<Process> {
    let mut command = Command::new(program_path(name)?);
    command.args(arguments);
    Ok(Process::start(host, name, command, log)?)
}

fn add_wireguard_peer(
    (host, device): (&Host, &str),
    (peer, peer_device): (&Host, &str),
    endpoint: &str,
    prefix: &str,
) -> Result<()> {
    let key = run_for_stdout(peer, "wg", &["show", peer_device, "public-key"])?;
    run_for_stdout(
        host,
        "wg",
        &[
            "set",
            device,
            "peer",
            key.trim(),
            "endpoint",
            endpoint,
            "allowed-ips",
            prefix,
        ],
    )?;
    run_for_stdout(host, "ip", &["route", "replace", prefix, "dev", device]).map(drop)
}
