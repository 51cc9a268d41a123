//! Connects three hosts by separate links so that each member's traffic can be counted.

use std::os::fd::AsFd;

use ipnet::{IpNet, Ipv4Net};

use super::member::member_address;
use lab::host::{Host, HostError, NetChange, UnknownUnicastPolicy, VethEnd};
use lab::link::Switch;

/// The name of each member's only network device.
const MEMBER_DEVICE: &str = "ha0";
const BRIDGE_NAME: &str = "ha";

/// The network namespaces of members 1 to 3 and the switch that connects them.
#[derive(Debug)]
pub(super) struct MemberNetwork {
    hosts: [Host; 3],
    _switch: Switch,
}

impl MemberNetwork {
    pub(super) fn build() -> Result<Self, HostError> {
        let switch = Switch::new("switch")?;
        switch.add_bridge(BRIDGE_NAME)?;
        let hosts = [
            Host::new("member-1")?,
            Host::new("member-2")?,
            Host::new("member-3")?,
        ];
        for (host, number) in hosts.iter().zip(1_u8..) {
            connect_to_switch(&switch, host, number)?;
        }
        Ok(Self {
            hosts,
            _switch: switch,
        })
    }

    /// The host of member `number`.
    pub(super) fn host(&self, number: u8) -> Option<&Host> {
        self.hosts.get(usize::from(number).checked_sub(1)?)
    }

    /// The total bytes that member `number` has sent and received, including all headers.
    pub(super) fn link_traffic_bytes(&self, number: u8) -> anyhow::Result<u64> {
        let Some(host) = self.host(number) else {
            return Ok(0);
        };
        let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
        Ok(device_bytes(&table, MEMBER_DEVICE))
    }
}

/// Connects `host` to the switch by a veth pair with segmentation offload left on.
fn connect_to_switch(switch: &Switch, host: &Host, number: u8) -> Result<(), HostError> {
    let port = format!("p{number}");
    switch.host().apply(&[
        NetChange::Veth {
            local: VethEnd {
                device: &port,
                index: Some(1000 + u32::from(number)),
                mac: None,
            },
            peer: VethEnd {
                device: MEMBER_DEVICE,
                index: None,
                mac: None,
            },
            namespace: host.netns().as_fd(),
        },
        NetChange::JoinBridge {
            device: &port,
            bridge: BRIDGE_NAME,
            unknown_unicast: UnknownUnicastPolicy::Flood,
        },
        NetChange::Up(&port),
    ])?;
    let network = IpNet::V4(Ipv4Net::new_assert(member_address(number), 24));
    host.apply(&[
        NetChange::Address(MEMBER_DEVICE, network),
        NetChange::Up(MEMBER_DEVICE),
    ])
}

/// The sum of received and sent bytes of `device` in the text of `/proc/net/dev`.
fn device_bytes(table: &str, device: &str) -> u64 {
    let line = table
        .lines()
        .filter_map(|line| line.trim().split_once(':'))
        .find(|(name, _)| *name == device);
    let Some((_, figures)) = line else {
        return 0;
    };
    let figures: Vec<u64> = figures
        .split_whitespace()
        .filter_map(|figure| figure.parse().ok())
        .collect();
    let received = figures.first().copied().unwrap_or(0);
    received + figures.get(8).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_bytes_sums_received_and_sent_bytes() {
        let table = "Inter-| Receive | Transmit\n face |bytes packets\n    lo: 1 1 0 0 0 0 0 0 1 1\n  \
                     ha0: 1000 9 0 0 0 0 0 0 234 2 0 0 0 0 0 0\n";
        assert_eq!(device_bytes(table, "ha0"), 1234);
        assert_eq!(device_bytes(table, "ha1"), 0);
    }
}
