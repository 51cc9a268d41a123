//! The hub is killed in the middle of downloads, and starts without anything.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::json;
use types::Instant;

use super::alone;
use super::chain::Chain;
use crate::bench::fast_path::{DEADLINE, Measurement};
use crate::bench::report::{Case, median};
use crate::topology::pair_witness::SERVER;
use crate::topology::svr_peers::PeerOptions;

impl Measurement<'_> {
    /// Only the server speaks. Times count from when the hub is first seen to have the role, by asking it again and again.
    pub(super) fn downloads(&self, count: u16, recovery: &'static str) -> Result<Case> {
        let options = Some(PeerOptions {
            recovery,
            ..PeerOptions::default()
        });
        let mut chain = Chain::build(self.sandbox)?;
        chain.start(options)?;
        let mut all = self.connect(&chain, count)?;
        chain.hub.kill()?;
        for (_, server) in &mut all {
            server.write_all(&[1; 1_000])?;
        }
        chain.hub.start(options)?;
        self.until("the hub", || {
            let status = chain.hub.show("peers")?.pointer("/paths/0/status").cloned();
            Ok(status.is_some_and(|it| it != "standby"))
        })?;
        let up = self.clock.now();
        let rebuilt = || Ok(chain.hub.figure("session-recovery", "rebuilt")? >= f64::from(count));
        self.until("the sessions", rebuilt)?;
        let known = (self.clock.now() - up).as_secs_f64() * 1e3;
        let times = self.resumed(all, up);
        let (middle, worst) = (
            median(&times).context("no download goes on")?,
            times.last().copied().unwrap_or_default(),
        );
        let (bar, is_in_time) = match recovery {
            "packet-based" => ("median < 50 ms", middle < 50.0),
            _ => ("all < 1500 ms", worst < 1_500.0),
        };
        let bar = format!(
            "the hub knows all again after {known:.0} ms; {} go on, when TCP next tries: median {middle:.0} ms, worst {worst:.0} ms (bar: {bar})",
            times.len()
        );
        let details = json!({ "known_ms": known, "resumed": times.len(), "worst_ms": worst });
        let pass = is_in_time && times.len() == usize::from(count);
        Ok(alone(
            format!("{count} downloads, {recovery}"),
            middle,
            bar,
            pass,
            details,
        ))
    }

    /// The client's end and the server's of connections on which something has been downloaded.
    fn connect(&self, chain: &Chain, count: u16) -> Result<Vec<(TcpStream, TcpStream)>> {
        self.until("a path", || {
            Ok(chain
                .branch
                .show("peers")?
                .pointer("/paths/0/status")
                .is_some_and(|it| it == "up"))
        })?;
        let listener = chain.sink.run(|| TcpListener::bind((SERVER, 0)))??;
        let one = |_| {
            let mut client = TcpStream::connect_timeout(&listener.local_addr()?, DEADLINE)?;
            let (mut server, _) = listener.accept()?;
            client.set_read_timeout(Some(DEADLINE))?;
            server.write_all(&[0; 1_000])?;
            client.read_exact(&mut [0; 1_000])?;
            client.set_nonblocking(true)?;
            Ok((client, server))
        };
        let all = chain
            .generator
            .run(|| (0..count).map(one).collect::<Result<_>>())??;
        // All of it is acknowledged.
        std::thread::sleep(Duration::from_millis(300));
        Ok(all)
    }

    /// Milliseconds from `since` until something arrives, of each on which it does, in order.
    fn resumed(&self, mut waiting: Vec<(TcpStream, TcpStream)>, since: Instant) -> Vec<f64> {
        let (mut times, mut done) = (Vec::new(), Vec::new());
        while !waiting.is_empty() && self.clock.now() < since + DEADLINE {
            done.extend(
                waiting.extract_if(.., |(client, _)| match client.read(&mut [0; 1_000]) {
                    Ok(1..) => {
                        times.push((self.clock.now() - since).as_secs_f64() * 1e3);
                        true
                    }
                    Ok(0) => true,
                    Err(error) => error.kind() != ErrorKind::WouldBlock,
                }),
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        times
    }
}
