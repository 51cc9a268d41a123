//! Reports the state and traffic of interfaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::{Giid, Name};

use crate::control::context::DataPlaneContext;
use crate::control::devices::RunningDataPlaneConfig;
use crate::control::reports::{InterfaceRole, InterfaceStatus, Traffic};
use crate::fabric::LinkUsage;
use crate::io::device::{Device, DeviceError};
use crate::model::plan::InterfacePlan;
use crate::shaping::QueueStatus;
use crate::stats::counters::{Counter, InterfaceCounters};

/// Reads the state of interfaces and their devices.
#[derive(Clone, Copy)]
pub struct InterfacesHandle<'a>(pub(super) &'a DataPlaneContext);

impl InterfacesHandle<'_> {
    /// The configured name of one interface.
    pub fn name(self, interface: Giid) -> Option<Name> {
        let live = self.0.running_plan.load();
        Some(live.topology.by_giid(interface)?.plan.name.clone())
    }

    /// The link state of one interface.
    pub fn link_state(self, interface: Giid) -> Option<crate::io::device::LinkState> {
        let live = self.0.running_plan.load();
        let plan = &live.topology.by_giid(interface)?.plan;
        Some(self.0.devices.link_state(plan))
    }

    /// The number of IP packets that have arrived in the sessions of the PPPoE `interface`, also on the fast path.
    pub fn received_pppoe_packets(self, interface: Giid) -> u64 {
        let live = self.0.running_plan.load();
        let port = live.topology.by_giid(interface).map(|it| it.port.0);
        let workers = port
            .and_then(|it| live.counters.get(it))
            .into_iter()
            .flatten();
        let slow: u64 = workers.map(|it| it.rx_pppoe_packets.get()).sum();
        let fast_path = self.0.shared.fast_path();
        slow + fast_path.map_or(0, |it| it.traffic(interface).rx_packets)
    }

    /// The state of all shaping queues, as of their last periodic check.
    pub fn shaping_queues(self) -> Arc<Vec<QueueStatus>> {
        self.0.shaper.status.load_full()
    }

    /// The status and traffic counters of every configured interface.
    pub fn list(self) -> Vec<InterfaceStatus> {
        let live = self.0.running_plan.load_full();
        // The VLANs of a trunk share one query.
        let mut links = BTreeMap::new();
        let fast_path = self.0.shared.fast_path();
        let interfaces = live.topology.interfaces.iter().zip(&live.counters);
        interfaces
            .filter(|(it, _)| it.plan.outer_link_of.is_none())
            .map(|(interface, counters)| {
                let plan = &interface.plan;
                let (receive_backend, af_xdp_fallback_reason) =
                    match live.prepared.errors.get(&plan.giid) {
                        Some(why) => ("none", why.clone()),
                        None => self.receive_backend_and_reason(&live, plan.giid),
                    };
                let link_state = || self.0.devices.link_state(plan);
                InterfaceStatus {
                    name: plan.name.clone(),
                    device: plan.device.clone(),
                    giid: plan.giid,
                    mac: interface.mac,
                    virtual_mac: plan.virtual_mac_v4.or(plan.virtual_mac_v6),
                    link: *links.entry(&plan.device).or_insert_with(link_state),
                    role: self.redundancy_role(plan),
                    receive_backend,
                    af_xdp_fallback_reason,
                    fast_path: self.0.shared.fast_path_state(interface.plan.giid),
                    tc_fallback_reason: fast_path
                        .map_or_default(|it| it.tc_fallback_reason(plan.giid)),
                    traffic: self.traffic(plan.giid, counters),
                }
            })
            .collect()
    }

    /// The devices of all interfaces that are in service.
    pub fn devices(self) -> BTreeMap<Giid, Device> {
        let live = self.0.running_plan.load();
        let running = live.topology.interfaces.iter().zip(&live.prepared.devices);
        running
            .filter(|(it, device)| **device != Device::NONE && it.plan.outer_link_of.is_none())
            .map(|(interface, device)| (interface.plan.giid, *device))
            .collect()
    }

    /// Describes each configured address that this machine's kernel also has, with advice. May block in the kernel.
    pub fn kernel_address_conflicts(self) -> Vec<String> {
        let live = self.0.running_plan.load();
        let running = live.topology.interfaces.iter();
        let found = running.filter_map(|it| self.0.devices.kernel_address_conflict(&it.plan));
        let conflicts = found.filter(|it| matches!(it, DeviceError::KernelHasAddress { .. }));
        conflicts.map(|it| it.to_string()).collect()
    }

    /// Interfaces that are out of service, each with the reason.
    pub fn out_of_service_reasons(self) -> Vec<String> {
        let live = self.0.running_plan.load();
        let interfaces = live.topology.interfaces.iter();
        let out = interfaces.filter_map(|interface| {
            let why = live.prepared.errors.get(&interface.plan.giid)?;
            Some(format!("{}: {why}", interface.plan.name))
        });
        out.collect()
    }

    fn redundancy_role(self, interface: &InterfacePlan) -> InterfaceRole {
        let usage = self.0.shared.fabric.current_link_usage(interface.giid);
        let role = self.0.epoch_gates.for_group(interface.group).active_epoch();
        match (interface.shared, role, usage) {
            (false, _, _) => InterfaceRole::Unshared,
            (true, Some(_), LinkUsage::ViaPeer) => InterfaceRole::ViaPeer,
            (true, Some(_), LinkUsage::Local | LinkUsage::ServingPeer | LinkUsage::Shared) => {
                InterfaceRole::Active
            }
            (true, None, LinkUsage::ServingPeer) => InterfaceRole::ServingPeer,
            (true, None, LinkUsage::Local | LinkUsage::ViaPeer | LinkUsage::Shared) => {
                InterfaceRole::Standby
            }
        }
    }

    /// The name of the receive backend of `interface`, and the reason if it is not `AF_XDP`.
    fn receive_backend_and_reason(
        self,
        live: &RunningDataPlaneConfig,
        interface: Giid,
    ) -> (&'static str, String) {
        let fast_path = self.0.shared.fast_path();
        match fast_path.map(|it| it.af_xdp_status(interface)) {
            Some(Ok(())) => ("af-xdp", String::new()),
            Some(Err(why)) => (live.topology.plan.port_kind.as_str(), why),
            None => (live.topology.plan.port_kind.as_str(), String::new()),
        }
    }

    /// The traffic counters of an interface, summed over the workers, the fabric and the fast path.
    fn traffic(self, interface: Giid, counters: &[Arc<InterfaceCounters>]) -> Traffic {
        let usage = self.0.shared.fabric.interface_usage(interface);
        let writers = counters.iter().map(Arc::as_ref);
        let writers: Vec<_> = writers.chain([&usage.counters]).collect();
        let slow = sum_counters(&writers);
        let fast = self.0.shared.fast_path().map(|it| it.traffic(interface));
        let fast = fast.unwrap_or_default();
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

fn sum_counters(writers: &[&InterfaceCounters]) -> Traffic {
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
