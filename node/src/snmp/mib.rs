//! The node's SNMP objects. `docs/operate/snmp.md` lists them.

use std::net::IpAddr;

use config::valid::{DeviceInterface, NetworkInterface, Snmp};
use forwarding::InterfaceStatus;
use ha::verdict::Verdict;
use telemetry::snmp::Value::{Counter32, Counter64, Gauge32, Integer, Octets, TimeTicks};
use telemetry::snmp::{Objects, Value};
use vrrp::{Family, MemberStatus, StateName};

use crate::status::NodeView;
use crate::status::alarms::alarm_count;
use crate::status::ha::answer_ha;
use crate::status::vrrp::virtual_mac;

const MIB_2: &[u32] = &[1, 3, 6, 1, 2, 1];
const SYSTEM: &[u32] = &[1, 3, 6, 1, 2, 1, 1];
const INTERFACES: &[u32] = &[1, 3, 6, 1, 2, 1, 2];
const IF_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 2, 2, 1];
const IF_X_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 31, 1, 1, 1];
const VRRP_OPERATIONS_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 207, 1, 1, 1, 1];
const VRRP_ADDRESS_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 207, 1, 1, 2, 1];
const VRRP_STATISTICS_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 207, 1, 2, 5, 1];
/// The `sysObjectID` of Net-SNMP on Linux.
const NET_SNMP_LINUX: &[u32] = &[1, 3, 6, 1, 4, 1, 8072, 3, 2, 10];
/// Tandem has no enterprise number, so its objects are below `netSnmpPlaypen`, which is free for local use.
const HA_STATUS: &[u32] = &[1, 3, 6, 1, 4, 1, 8072, 9999, 9999, 1];

/// The subtrees that contain all objects.
pub(super) const SUBTREES: [&[u32]; 2] = [MIB_2, HA_STATUS];

const SCALAR_INDEX: &[u32] = &[0];
const ROW_STATUS_ACTIVE: Value = Integer(1);
/// `sysServices` of a router that also offers applications: layers 3, 4 and 7.
const ROUTER_SERVICES: i32 = 76;
const IF_TYPE_ETHERNET: i32 = 6;
const IF_TYPE_PPP: i32 = 23;
const IF_TYPE_TUNNEL: i32 = 131;
const IF_TYPE_VLAN: i32 = 135;
const VERDICT_NUMBERS: [(Verdict, i32); 6] = [
    (Verdict::Protected, 1),
    (Verdict::Degraded, 2),
    (Verdict::Unprotected, 3),
    (Verdict::Maintenance, 4),
    (Verdict::NoQuorum, 5),
    (Verdict::SplitBrain, 6),
];

/// Reads the current value of every object. May block in device drivers.
pub(super) fn read_objects(view: &NodeView) -> Objects {
    let (valid, mut mib) = (view.valid_config(), MibBuilder::default());
    if let Ok((router, node)) = view.identity.find_router_and_node(&valid) {
        mib.add_system(view, &router.snmp);
        let (statuses, mut count) = (view.data_plane.interfaces().list(), 0);
        for device in &node.device_interfaces {
            for interface in &device.network_interfaces {
                if let Some(status) = statuses.iter().find(|it| it.giid == interface.giid) {
                    mib.add_interface(device, interface, status);
                    count += 1;
                }
            }
        }
        mib.add_row(INTERFACES, SCALAR_INDEX, [(1, Integer(count))]); // ifNumber
    }
    for member in view.roles.statuses().iter().flat_map(|it| &it.members) {
        mib.add_virtual_router(member);
    }
    mib.add_ha_status(view);
    mib.0
}

#[derive(Default)]
struct MibBuilder(Objects);

impl MibBuilder {
    fn add_row(
        &mut self,
        entry: &[u32],
        index: &[u32],
        columns: impl IntoIterator<Item = (u32, Value)>,
    ) {
        for (column, value) in columns {
            self.0.insert([entry, &[column], index].concat(), value);
        }
    }

    /// The system group of RFC 3418.
    fn add_system(&mut self, view: &NodeView, settings: &Snmp) {
        let description = concat!("Tandem ", env!("CARGO_PKG_VERSION"));
        let name = format!("{}.{}", view.identity.node, view.identity.router);
        let uptime_cs = view.clock.now().as_nanos() / 10_000_000;
        let scalars = [
            (1, description.into()),                  // sysDescr
            (2, Value::Oid(NET_SNMP_LINUX.to_vec())), // sysObjectID
            (3, TimeTicks(uptime_cs)),                // sysUpTime
            (4, settings.contact.as_str().into()),    // sysContact
            (5, name.as_str().into()),                // sysName
            (6, settings.location.as_str().into()),   // sysLocation
            (7, Integer(ROUTER_SERVICES)),            // sysServices
        ];
        self.add_row(SYSTEM, SCALAR_INDEX, scalars);
    }

    /// A row of `ifTable` and of `ifXTable` (RFC 2863).
    fn add_interface(
        &mut self,
        device: &DeviceInterface,
        interface: &NetworkInterface,
        status: &InterfaceStatus,
    ) {
        let (index, name, traffic) = (status.giid.0, status.name.as_str(), &status.traffic);
        let mbps = forwarding::link_speed_mbps(&status.device)
            .filter(|_| !device.is_tunnel)
            .unwrap_or(0);
        let basic = [
            (1, Integer(index.into())),                   // ifIndex
            (2, name.into()),                             // ifDescr
            (3, Integer(if_type(device, interface))),     // ifType
            (4, Integer(interface.mtu.into())),           // ifMtu
            (5, Gauge32(mbps.saturating_mul(1_000_000))), // ifSpeed
            (6, Octets(status.mac.0.to_vec())),           // ifPhysAddress
            (7, truth_value(status.link.admin_up)),       // ifAdminStatus
            (8, truth_value(status.link.oper_up)),        // ifOperStatus
            (10, Counter32(traffic.rx_bytes)),            // ifInOctets
            (11, Counter32(traffic.rx_packets)),          // ifInUcastPkts
            (13, Counter32(traffic.rx_drops)),            // ifInDiscards
            (16, Counter32(traffic.tx_bytes)),            // ifOutOctets
            (17, Counter32(traffic.tx_packets)),          // ifOutUcastPkts
            (19, Counter32(traffic.tx_drops)),            // ifOutDiscards
        ];
        self.add_row(IF_ENTRY, &[index.into()], basic);
        let extended = [
            (1, name.into()),                    // ifName
            (6, Counter64(traffic.rx_bytes)),    // ifHCInOctets
            (7, Counter64(traffic.rx_packets)),  // ifHCInUcastPkts
            (10, Counter64(traffic.tx_bytes)),   // ifHCOutOctets
            (11, Counter64(traffic.tx_packets)), // ifHCOutUcastPkts
            (15, Gauge32(mbps)),                 // ifHighSpeed
            (18, status.device.as_str().into()), // ifAlias
        ];
        self.add_row(IF_X_ENTRY, &[index.into()], extended);
    }

    /// A virtual router's rows in the tables of RFC 6527.
    fn add_virtual_router(&mut self, member: &MemberStatus) {
        let address_type = match member.family {
            Family::V4 => 1,
            Family::V6 => 2,
        };
        let index = [member.giid.0.into(), member.vrid.get().into(), address_type];
        let (state, active) = match member.state {
            StateName::Initialize | StateName::Fault => (1, member.active_router),
            StateName::Backup => (2, member.active_router),
            StateName::Active => (3, Some(member.source)),
        };
        let own = octets(member.source);
        let active = active.map_or_else(|| vec![0; own.len()], octets);
        let interval_cs = member.interval.duration().as_millis() / 10;
        let operations = [
            (3, Octets(active)),                         // MasterIpAddr
            (4, Octets(own)),                            // PrimaryIpAddr
            (5, Octets(virtual_mac(member).0.to_vec())), // VirtualMacAddr
            (6, Integer(state)),                         // Status
            (7, Gauge32(member.priority.into())),        // Priority
            (8, integer(member.addresses.len())),        // AddrCount
            (9, integer(interval_cs)),                   // AdvInterval
            (13, ROW_STATUS_ACTIVE),                     // RowStatus
        ];
        self.add_row(VRRP_OPERATIONS_ENTRY, &index, operations);
        for address in &member.addresses {
            let length = if address.is_ipv4() { 4 } else { 16 };
            let row: Vec<_> = index
                .into_iter()
                .chain([length])
                .chain(octets(*address).into_iter().map(u32::from))
                .collect();
            self.add_row(VRRP_ADDRESS_ENTRY, &row, [(2, ROW_STATUS_ACTIVE)]);
        }
        let statistics = [
            (1, Counter32(member.became_active_count)), // MasterTransitions
            (3, Counter64(member.adverts_received)),    // RcvdAdvertisements
            (7, Counter64(member.priority_zero_received)), // RcvdPriZeroPackets
            (10, Counter64(member.address_list_mismatches)), // AddressListErrors
        ];
        self.add_row(VRRP_STATISTICS_ENTRY, &index, statistics);
    }

    fn add_ha_status(&mut self, view: &NodeView) {
        let status = answer_ha(view);
        let verdict = VERDICT_NUMBERS
            .iter()
            .find(|(it, _)| it.as_str() == status.verdict);
        let worst_check = status.checks.first().map_or("", |it| &it.found);
        let scalars = [
            (1, Integer(verdict.map_or(0, |(_, number)| *number))),
            (2, status.verdict.as_str().into()),
            (3, worst_check.into()),
            (4, status.role.as_str().into()),
            (5, truth_value(status.ready)),
            (6, Gauge32(status.sessions.try_into().unwrap_or(u32::MAX))),
            (7, Gauge32(alarm_count(view))),
        ];
        self.add_row(HA_STATUS, SCALAR_INDEX, scalars);
    }
}

const fn if_type(device: &DeviceInterface, interface: &NetworkInterface) -> i32 {
    if device.is_tunnel {
        IF_TYPE_TUNNEL
    } else if interface.pppoe.is_some() {
        IF_TYPE_PPP
    } else if interface.vlan.0 == 0 {
        IF_TYPE_ETHERNET
    } else {
        IF_TYPE_VLAN
    }
}

/// A `TruthValue`, whose numbers are also those of `up` and `down`.
const fn truth_value(is_true: bool) -> Value {
    Integer(if is_true { 1 } else { 2 })
}

fn integer(number: impl TryInto<i32>) -> Value {
    Integer(number.try_into().unwrap_or(i32::MAX))
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(it) => it.octets().to_vec(),
        IpAddr::V6(it) => it.octets().to_vec(),
    }
}
