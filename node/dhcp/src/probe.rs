//! Schedules ARP probes of addresses that the server is about to lease (RFC 2131 §2.2).

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use types::{Giid, MacAddr};
use wire::arp::HostAddresses;

const PROBE_ATTEMPTS: u8 = 3;
const PROBE_INTERVAL_MS: u64 = 150;
/// How long the result of an ARP probe stays valid: long enough for the REQUEST that follows an OFFER.
const PROBE_RESULT_LIFETIME_MS: u64 = 10_000;
/// How long the server avoids offering an address that an ARP probe found in use.
const AVOID_CONFLICTING_ADDRESS_MS: u64 = 86_400_000;
/// The maximum number of MAC addresses stored per probed address. A host may reply from several ports.
const MAX_MACS_PER_PROBED_ADDRESS: usize = 4;

/// The host that replied to the ARP probe of an address that is about to be leased to a client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ProbeResponder {
    NoReply,
    Client,
    OtherHost,
}

struct RunningProbe {
    interface: Giid,
    attempts: u8,
    due_ms: u64,
}

struct FinishedProbe {
    responders: Vec<MacAddr>,
    at_ms: u64,
}

impl FinishedProbe {
    const fn new(responders: Vec<MacAddr>, at_ms: u64) -> Self {
        Self { responders, at_ms }
    }
}

/// The running and finished ARP probes: at most one of each per pool address.
#[derive(Default)]
pub(crate) struct ArpProbes {
    running: BTreeMap<Ipv4Addr, RunningProbe>,
    finished: BTreeMap<Ipv4Addr, FinishedProbe>,
}

impl ArpProbes {
    pub(crate) fn start(&mut self, interface: Giid, address: Ipv4Addr) {
        self.running.entry(address).or_insert(RunningProbe {
            interface,
            attempts: 0,
            due_ms: 0,
        });
    }

    pub(crate) fn is_running(&self, address: Ipv4Addr) -> bool {
        self.running.contains_key(&address)
    }

    /// Calls `send` for each ARP request that is due. If it fails, the probe ends without a result.
    pub(crate) fn poll(&mut self, now_ms: u64, mut send: impl FnMut(Giid, Ipv4Addr) -> bool) {
        self.running.retain(|address, probe| {
            if now_ms < probe.due_ms {
                return true;
            }
            if probe.attempts == PROBE_ATTEMPTS {
                self.finished
                    .insert(*address, FinishedProbe::new(Vec::new(), now_ms));
                return false;
            }
            probe.attempts += 1;
            probe.due_ms = now_ms + PROBE_INTERVAL_MS;
            send(probe.interface, *address)
        });
    }

    /// Records an ARP reply to a probe. A reply after the probe has finished still prevents the DHCP ACK.
    pub(crate) fn record_reply(&mut self, sender: HostAddresses, now_ms: u64) {
        if self.running.remove(&sender.ip).is_some() {
            let probe = FinishedProbe::new(vec![sender.mac], now_ms);
            self.finished.insert(sender.ip, probe);
        } else if let Some(FinishedProbe { responders, .. }) = self.finished.get_mut(&sender.ip)
            && responders.len() < MAX_MACS_PER_PROBED_ADDRESS
            && !responders.contains(&sender.mac)
        {
            responders.push(sender.mac);
        }
    }

    /// Whether `client`, another host or none replied to the ARP probe of `address`; `None` without a recent probe.
    pub(crate) fn probe_result_for_client(
        &self,
        address: Ipv4Addr,
        client: MacAddr,
        now_ms: u64,
    ) -> Option<ProbeResponder> {
        let probe = self.finished.get(&address);
        let probe = probe.filter(|it| now_ms < it.at_ms + PROBE_RESULT_LIFETIME_MS)?;
        Some(match probe.responders.as_slice() {
            [] => ProbeResponder::NoReply,
            responders if responders.contains(&client) => ProbeResponder::Client,
            _ => ProbeResponder::OtherHost,
        })
    }

    /// Whether only hosts other than `client` replied to the last ARP probe of `address`, however long ago.
    pub(crate) fn had_conflict(&self, address: Ipv4Addr, client: MacAddr) -> bool {
        let probe = self.finished.get(&address);
        probe.is_some_and(|it| !it.responders.is_empty() && !it.responders.contains(&client))
    }

    /// Whether an ARP probe has found an address in `subnet` in use, and that address has not been leased since.
    pub(crate) fn found_host_without_lease(&self, subnet: Ipv4Net) -> bool {
        let mut probes = self.finished.range(subnet.network()..=subnet.broadcast());
        probes.any(|(_, it)| !it.responders.is_empty())
    }

    /// Discards the probe result for `address` once it is leased.
    pub(crate) fn discard_result(&mut self, address: Ipv4Addr) {
        self.finished.remove(&address);
    }

    pub(crate) fn prune(&mut self, now_ms: u64) {
        self.finished.retain(|_, it| {
            let keep_ms = if it.responders.is_empty() {
                PROBE_RESULT_LIFETIME_MS
            } else {
                AVOID_CONFLICTING_ADDRESS_MS
            };
            now_ms < it.at_ms + keep_ms
        });
    }
}
