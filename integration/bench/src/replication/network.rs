//! Connects three hosts by separate links so that each member's traffic can be counted.

use std::os::fd::AsFd;

use ipnet::{IpNet, Ipv4Net};

use super::member::address;
use lab::host::{Change, Host, HostError, UnknownUnicast, VethEnd};
use lab::link::Switch;

/// The name of each member's only network device.
const DEVICE: &str = "ha0";
const BRIDGE: &str = "ha";

/// The network namespaces of members 1 to 3 and the switch that connects them.
#[derive(Debug)]
pub(super) struct Network {
    hosts: [Host; 3],
    _switch: Switch,
}

impl Network {
    pub(super) fn build() -> Result<Self, HostError> {
        let switch = Switch::new("switch")?;
        switch.bridge(BRIDGE)?;
        let hosts = [
            Host::new("member-1")?,
            Host::new("member-2")?,
            Host::new("member-3")?,
        ];
        for (host, number) in hosts.iter().zip(1_u8..) {
            connect(&switch, host, number)?;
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
    pub(super) fn link_bytes(&self, number: u8) -> anyhow::Result<u64> {
        let Some(host) = self.host(number) else {
            return Ok(0);
        };
        let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
        Ok(device_bytes(&table, DEVICE))
    }
}

/// Connects `host` to the switch by a veth pair with segmentation offload left on.
fn connect(switch: &Switch, host: &Host, number: u8) -> Result<(), HostError> {
    let port = format!("p{number}");
    switch.host().apply(&[
        Change::Veth {
            local: VethEnd {
                device: &port,
                index: Some(1000 + u32::from(number)),
                mac: None,
            },
            peer: VethEnd {
                device: DEVICE,
                index: None,
                mac: None,
            },
            namespace: host.netns().as_fd(),
        },
        Change::Join {
            device: &port,
            bridge: BRIDGE,
            unknown_unicast: UnknownUnicast::Flood,
        },
        Change::Up(&port),
    ])?;
    let network = IpNet::V4(Ipv4Net::new_assert(address(number), 24));
    host.apply(&[Change::Address(DEVICE, network), Change::Up(DEVICE)])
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
