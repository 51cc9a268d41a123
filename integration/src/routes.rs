//! Reads the routes of a node, and probes a host behind a gateway.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::host::NetChange;
use lab::topology::Side;
use lab::traffic::{UdpProbe, unix_nanos};
use serde_json::Value;

use crate::reply::{array_field, string_field};
use crate::{Pair, sockets, wait};

/// The IPv4 address of a remote host behind the server, which the server's host simulates.
pub const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
/// The IPv6 address of the remote host behind the server.
pub const REMOTE_HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 7, 0, 0, 0, 0, 7);

/// A 1 kHz UDP probe from the client to an address on the server's host, which echoes from that address.
#[derive(Debug)]
pub struct RouteProbe {
    probe: UdpProbe,
    is_stopped: Arc<AtomicBool>,
}

impl RouteProbe {
    /// Starts the probe to `address`, and adds that address to the server if needed.
    pub fn start(pair: &Pair, address: IpAddr) -> Result<Self> {
        let server = &pair.network.server;
        if !server.has_address(address)? {
            server.apply(&[
                NetChange::Up("lo"),
                NetChange::Address("lo", address.into()),
            ])?;
        }
        let socket = wait::until("the address", || {
            sockets::bind_udp(server, address).map(Some)
        })?;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let (target, is_stopped) = (socket.local_addr()?, Arc::<AtomicBool>::default());
        let ends = Arc::clone(&is_stopped);
        server.spawn_thread("far-echo", move || {
            let mut datagram = [0; 16];
            while !ends.load(Ordering::Relaxed) {
                if let Ok((_, from)) = socket.recv_from(&mut datagram) {
                    let _lost_like_any_other = socket.send_to(&datagram, from);
                }
            }
        })?;
        let probe = UdpProbe::start(&pair.network.client, target, Duration::from_millis(1))?;
        Ok(Self { probe, is_stopped })
    }

    /// Waits for a new reply, and returns its arrival time in Unix nanoseconds.
    pub fn wait_for_reply(&self) -> Result<u64> {
        let since = unix_nanos();
        wait::until("an answer to the probe", || {
            Ok(self.probe.timeline().first_reply_time_after(since))
        })
    }

    /// Waits for a new reply, and returns the number of probes lost between `since` and that reply.
    pub fn probes_lost_until_next_reply(&self, since: u64) -> Result<u64> {
        let until = self.wait_for_reply()?;
        wait::until_true("the last answers", || {
            Ok(self
                .probe
                .timeline()
                .first_reply_time_after(until + 300_000_000)
                .is_some())
        })?;
        Ok(self.probe.timeline().report_between(since, until).lost)
    }
}

impl Drop for RouteProbe {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Pair {
    /// The route for `address` in a node's FIB, as one `ORIGIN VIA STATE` per next hop. Empty if there is no route.
    pub fn fib_route(&self, side: Side, address: &str) -> Result<String> {
        let reply = self.show(side, &format!("fib lookup {address}"))?;
        let describe = |route: &Value| {
            ["origin", "via", "state"]
                .map(|name| string_field(route, name))
                .join(" ")
        };
        Ok(array_field(&reply, "routes")
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join(", "))
    }

    /// Waits until a node's route for `address` equals `expected`, in which a link-local gateway is written `fe80`.
    pub fn wait_for_route(&self, side: Side, address: &str, expected: &str) -> Result<()> {
        wait::until(
            &format!("node {} to have '{expected}' for {address}", side.name()),
            || {
                let found = self.fib_route(side, address)?;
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

    /// Waits until both nodes have the same FIB, whether learned or replicated.
    pub fn wait_for_same_routes(&self) -> Result<()> {
        wait::until("both nodes to have the same routes", || {
            let [a, b] = Side::BOTH.map(|side| self.show(side, "fib --rows all"));
            let (a, b) = (a?, b?);
            let routes = |reply: &Value| -> Vec<_> {
                let routes = array_field(reply, "routes").iter();
                routes
                    .map(|it| ["prefix", "via", "origin"].map(|name| string_field(it, name)))
                    .collect()
            };
            let is_same =
                string_field(&a, "learnt_checksum") == string_field(&b, "learnt_checksum");
            ensure!(is_same && routes(&a) == routes(&b), "a: {a}\nb: {b}");
            Ok(Some(()))
        })
    }

    /// Waits until all routing protocols on a node have converged and it has swept stale routes `sweeps` times. Returns
    /// `show routing convergence`.
    pub fn wait_for_routing_convergence(&self, side: Side, sweeps: usize) -> Result<Value> {
        wait::until(&format!("node {} to converge", side.name()), || {
            let reply = self.show(side, "routing convergence")?;
            let mut protocols = array_field(&reply, "protocols").iter();
            let is_over = protocols.all(|protocol| string_field(protocol, "state") == "converged");
            ensure!(
                is_over && array_field(&reply, "sweeps").len() >= sweeps,
                "{reply}"
            );
            Ok(Some(reply))
        })
    }
}
