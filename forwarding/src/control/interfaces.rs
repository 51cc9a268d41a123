//! Reports the state and traffic of interfaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::Giid;

use crate::control::context::Context;
use crate::control::devices::RunningPlan;
use crate::control::reports::{InterfaceRole, InterfaceStatus, Traffic};
use crate::fabric::Use;
use crate::io::device::{Device, DeviceError};
use crate::model::plan::InterfacePlan;
use crate::stats::counters::{Counter, InterfaceCounters};

/// Reads the state of interfaces and their devices.
#[derive(Clone, Copy)]
pub struct InterfacesHandle<'a>(pub(super) &'a Context);

impl InterfacesHandle<'_> {
    /// The link state of one interface.
    pub fn link(self, interface: Giid) -> Option<crate::io::device::LinkState> {
        let live = self.0.live.load();
        Some(
            self.0
                .devices
                .link_state(&live.topology.by_giid(interface)?.plan),
        )
    }

    /// The interfaces of the running plan.
    pub fn list(self) -> Vec<InterfaceStatus> {
        let live = self.0.live.load_full();
        // The VLANs of a trunk share one query.
        let mut links = BTreeMap::new();
        let fast_path = self.0.shared.fast_path();
        live.topology
            .interfaces
            .iter()
            .zip(&live.counters)
            .map(|(interface, counters)| {
                let obstacle = live.found.obstacles.get(&interface.plan.giid);
                let (port, port_reason) = match obstacle {
                    Some(why) => ("none", why.clone()),
                    None => self.port(&live, interface.plan.giid),
                };
                InterfaceStatus {
                    name: interface.plan.name.clone(),
                    device: interface.plan.device.clone(),
                    giid: interface.plan.giid,
                    mac: interface.mac,
                    virtual_mac: interface
                        .plan
                        .virtual_mac_v4
                        .or(interface.plan.virtual_mac_v6),
                    link: *links
                        .entry(&interface.plan.device)
                        .or_insert_with(|| self.0.devices.link_state(&interface.plan)),
                    role: self.role(&interface.plan),
                    port,
                    port_reason,
                    path: self.0.shared.path(interface.plan.giid),
                    tc_reason: fast_path
                        .map(|it| it.tc_reason(interface.plan.giid))
                        .unwrap_or_default(),
                    traffic: self.traffic(interface.plan.giid, counters),
                }
            })
            .collect()
    }

    /// The devices of all interfaces that are in service.
    pub fn devices(self) -> BTreeMap<Giid, Device> {
        let live = self.0.live.load();
        let running = live.topology.interfaces.iter().zip(&live.found.devices);
        running
            .filter(|(_, device)| **device != Device::NONE)
            .map(|(interface, device)| (interface.plan.giid, *device))
            .collect()
    }

    /// Addresses of ours that the kernel of this machine has as well, each with what to do about it. The kernel may take its
    /// time for the answer.
    pub fn kernel_conflicts(self) -> Vec<String> {
        let live = self.0.live.load();
        let running = live.topology.interfaces.iter();
        let found = running.filter_map(|interface| self.0.devices.contradicts(&interface.plan));
        let is_one = |error: &DeviceError| matches!(error, DeviceError::KernelHasAddress { .. });
        found
            .filter(is_one)
            .map(|error| error.to_string())
            .collect()
    }

    /// Interfaces that are out of service, each with the reason.
    pub fn out_of_service(self) -> Vec<String> {
        let live = self.0.live.load();
        let interfaces = live.topology.interfaces.iter();
        let out = interfaces.filter_map(|interface| {
            let why = live.found.obstacles.get(&interface.plan.giid)?;
            Some(format!("{}: {why}", interface.plan.name))
        });
        out.collect()
    }

    fn role(self, interface: &InterfacePlan) -> InterfaceRole {
        let usage = self.0.shared.fabric.usage(interface.giid);
        let role = self.0.gates.of(interface.group).role();
        match (interface.shared, role, usage) {
            (false, _, _) => InterfaceRole::Unshared,
            (true, Some(_), Use::Borrowed) => InterfaceRole::Borrowed,
            (true, Some(_), Use::Own | Use::Lent | Use::Shared) => InterfaceRole::Active,
            (true, None, Use::Lent) => InterfaceRole::Lent,
            (true, None, Use::Own | Use::Borrowed | Use::Shared) => InterfaceRole::Standby,
        }
    }

    /// How frames of a device come to session processors, and why not by the shortest way.
    fn port(self, live: &RunningPlan, interface: Giid) -> (&'static str, String) {
        let fast_path = self.0.shared.fast_path();
        match fast_path.map(|it| it.taken(interface)) {
            Some(Ok(())) => ("af-xdp", String::new()),
            Some(Err(why)) => (live.topology.plan.port.as_str(), why),
            None => (live.topology.plan.port.as_str(), String::new()),
        }
    }

    /// What workers and the fast path have seen of an interface.
    fn traffic(self, interface: Giid, counters: &[Arc<InterfaceCounters>]) -> Traffic {
        let lane = self.0.shared.fabric.lane(interface);
        let writers = counters.iter().map(Arc::as_ref);
        let writers: Vec<_> = writers.chain([&lane.counters]).collect();
        let slow = traffic(&writers);
        let fast_path = self.0.shared.fast_path();
        let fast = fast_path
            .map(|it| it.traffic(interface))
            .unwrap_or_default();
        Traffic {
            rx_packets: slow.rx_packets + fast.rx_packets,
            rx_bytes: slow.rx_bytes + fast.rx_bytes,
            tx_packets: slow.tx_packets + fast.tx_packets,
            tx_bytes: slow.tx_bytes + fast.tx_bytes,
            fast_path_packets: fast.rx_packets,
            ..slow
        }
    }
}

fn traffic(writers: &[&InterfaceCounters]) -> Traffic {
    let sum = |counter: fn(&InterfaceCounters) -> &Counter| {
        writers.iter().map(|writer| counter(writer).get()).sum()
    };
    Traffic {
        rx_packets: sum(|counters| &counters.rx_packets),
        rx_bytes: sum(|counters| &counters.rx_bytes),
        rx_drops: sum(|counters| &counters.rx_drops),
        tx_packets: sum(|counters| &counters.tx_packets),
        tx_bytes: sum(|counters| &counters.tx_bytes),
        tx_drops: sum(|counters| &counters.tx_drops),
        fast_path_packets: 0,
    }
}
