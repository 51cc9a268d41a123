//! iperf3 through two routers that encrypt: Tandem peers, then Linux with wireguard-go. Both use the same two cores.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::PeerOptions;
use nix::unistd::Pid;
use serde_json::Value;

use super::chain::Chain;
use crate::fast_path::Measurement;
use crate::forwarding::{LAB_CORE, NODE_CORE, set_affinity};
use crate::peer::{check_programs, output, program};
use crate::report::{BenchCase, ratio_case};

const ROUNDS: u16 = 3;
const TARGET: f64 = 1.5;

/// A wireguard-go process. Dropping it ends the process in a way that removes its control socket.
struct Tunnel {
    process: Process,
    device: String,
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        let _ended = self.process.terminate().and_then(|()| self.process.wait());
    }
}

impl Measurement<'_> {
    pub(super) fn encrypted_throughput(&self) -> Result<BenchCase> {
        check_programs(&[
            ("ethtool", "ethtool"),
            ("iperf3", "iperf3"),
            ("wg", "wireguard-tools"),
            ("wireguard-go", "wireguard-go"),
        ])?;
        let ours = {
            let mut chain = Chain::build(self.sandbox)?;
            chain.start(Some(PeerOptions {
                encrypted: true,
                ..PeerOptions::default()
            }))?;
            set_affinity(Pid::from_raw(0), &[LAB_CORE, NODE_CORE])?;
            self.iperf(&chain)?
        };
        let chain = Chain::build(self.sandbox)?;
        chain.configure_linux()?;
        let (branch, hub) = (&chain.branch.host, &chain.hub.host);
        let (near, far) = (self.wireguard(branch, 1)?, self.wireguard(hub, 2)?);
        add_peer(
            (branch, &near.device),
            (hub, &far.device),
            "198.51.100.2:51820",
            "203.0.113.0/24",
        )?;
        add_peer(
            (hub, &far.device),
            (branch, &near.device),
            "198.51.100.1:51820",
            "192.0.2.0/24",
        )?;
        let theirs = self.iperf(&chain)?;
        Ok(ratio_case(
            "encrypted iperf3, Mbit/s",
            &ours,
            ("wireguard-go", &theirs),
            TARGET,
        ))
    }

    fn wireguard(&self, host: &Host, number: u8) -> Result<Tunnel> {
        // The control sockets of all namespaces share one directory.
        let device = format!("wg{:012x}", RandomState::new().hash_one(number) >> 16);
        let directory = self.sandbox.directory();
        let key = directory.join(format!("{device}.key"));
        std::fs::write(&key, output(host, "wg", &["genkey"])?)?;
        let process = start(
            host,
            "wireguard-go",
            &["--foreground", &device],
            &directory.join(format!("{device}.log")),
        )?;
        self.wait_until("wireguard-go to start", || {
            Ok(output(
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
        output(host, "ip", &["link", "set", &device, "up"])?;
        Ok(Tunnel { process, device })
    }

    /// The rate of each round in Mbit/s, between hosts with the default offloads of a veth.
    fn iperf(&self, chain: &Chain) -> Result<Vec<f64>> {
        for (host, device) in [(&chain.generator, "lan0"), (&chain.sink, "wan0")] {
            output(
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
            let process = start(
                &chain.sink,
                "iperf3",
                &["--server", "--forceflush", "-p", &port],
                &log,
            )?;
            self.wait_until("iperf3 to listen", || {
                Ok(process.log_tail(5).contains("listening"))
            })?;
            let text = output(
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
        (0..ROUNDS).map(round).collect()
    }
}

fn start(host: &Host, name: &str, arguments: &[&str], log: &Path) -> Result<Process> {
    let mut command = Command::new(program(name)?);
    command.args(arguments);
    Ok(Process::start(host, name, command, log)?)
}

fn add_peer(
    (host, device): (&Host, &str),
    (peer, peer_device): (&Host, &str),
    endpoint: &str,
    prefix: &str,
) -> Result<()> {
    let key = output(peer, "wg", &["show", peer_device, "public-key"])?;
    output(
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
    output(host, "ip", &["route", "replace", prefix, "dev", device]).map(drop)
}
