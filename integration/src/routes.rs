//! Reads the routes of a node, and probes a host behind a gateway.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::host::Change;
use lab::topology::Side;
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;

use crate::reply::{list, word};
use crate::{Pair, sockets, wait};

/// Behind the server, which plays it.
pub const FAR: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
/// The same.
pub const FAR_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 7, 0, 0, 0, 0, 7);

/// A thousand datagrams a second from the client to an address of the server's machine, which answers from that address.
#[derive(Debug)]
pub struct Probe {
    probe: UdpProbe,
    is_over: Arc<AtomicBool>,
}

impl Probe {
    /// Gives the server that address, unless it has it.
    pub fn start(pair: &Pair, address: IpAddr) -> Result<Self> {
        let server = &pair.network.server;
        if !server.has_address(address)? {
            server.apply(&[Change::Up("lo"), Change::Address("lo", address.into())])?;
        }
        let socket = wait::until("the address", || sockets::udp(server, address).map(Some))?;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let (target, is_over) = (socket.local_addr()?, Arc::<AtomicBool>::default());
        let ends = Arc::clone(&is_over);
        server.thread("far-echo", move || {
            let mut datagram = [0; 16];
            while !ends.load(Ordering::Relaxed) {
                if let Ok((_, from)) = socket.recv_from(&mut datagram) {
                    let _lost_like_any_other = socket.send_to(&datagram, from);
                }
            }
        })?;
        let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
        Ok(Self { probe, is_over })
    }

    /// Waits until answers come; gives a moment by which they did.
    pub fn is_answered(&self) -> Result<u64> {
        let since = unix_nanos();
        wait::until("an answer to the probe", || {
            Ok(self.probe.timeline().first_answer_after(since))
        })
    }

    /// How many were lost from the moment `since` until answers come now.
    pub fn lost(&self, since: u64) -> Result<u64> {
        let until = self.is_answered()?;
        wait::until_true("the last answers", || {
            Ok(self
                .probe
                .timeline()
                .first_answer_after(until + 300_000_000)
                .is_some())
        })?;
        Ok(self.probe.timeline().window(since, until).lost)
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

impl Pair {
    /// The route of `address` in a node's FIB as `ORIGIN VIA STATE`, one such for each next hop; empty without a route.
    pub fn route(&self, side: Side, address: &str) -> Result<String> {
        let reply = self.show(side, &format!("fib lookup {address}"))?;
        let words = |route: &Value| {
            ["origin", "via", "state"]
                .map(|name| word(route, name))
                .join(" ")
        };
        Ok(list(&reply, "routes")
            .iter()
            .map(words)
            .collect::<Vec<_>>()
            .join(", "))
    }

    /// Waits until that is `expected`, where a link-local gateway is written `fe80`.
    pub fn routes(&self, side: Side, address: &str, expected: &str) -> Result<()> {
        wait::until(
            &format!("node {} to have '{expected}' for {address}", side.name()),
            || {
                let found = self.route(side, address)?;
                let short = found.split(' ').map(|word| {
                    if word.starts_with("fe80:") {
                        "fe80"
                    } else {
                        word
                    }
                });
                ensure!(
                    short.collect::<Vec<_>>().join(" ") == expected,
                    "it has '{found}'"
                );
                Ok(Some(()))
            },
        )
    }

    /// Waits until both nodes have learnt the same, or copied it.
    pub fn have_the_same_routes(&self) -> Result<()> {
        wait::until("both nodes to have the same routes", || {
            let [a, b] = Side::BOTH.map(|side| self.show(side, "fib --rows all"));
            let (a, b) = (a?, b?);
            let routes = |reply: &Value| -> Vec<_> {
                let routes = list(reply, "routes").iter();
                routes
                    .map(|it| ["prefix", "via", "origin"].map(|name| word(it, name)))
                    .collect()
            };
            let is_same = word(&a, "learnt_checksum") == word(&b, "learnt_checksum");
            ensure!(is_same && routes(&a) == routes(&b), "a: {a}\nb: {b}");
            Ok(Some(()))
        })
    }

    /// Waits until a node has ended `sweeps` holds and holds nothing; gives `show routing convergence`.
    pub fn converged(&self, side: Side, sweeps: usize) -> Result<Value> {
        wait::until(&format!("node {} to converge", side.name()), || {
            let reply = self.show(side, "routing convergence")?;
            let mut protocols = list(&reply, "protocols").iter();
            let is_over = protocols.all(|protocol| word(protocol, "state") == "converged");
            ensure!(is_over && list(&reply, "sweeps").len() >= sweeps, "{reply}");
            Ok(Some(reply))
        })
    }
}
