//! Sends and answers the hellos of [`vrrp_machine::frame_tests`].

use std::collections::BTreeSet;

use types::{Giid, MacAddr};
use vrrp_machine::Family;
use vrrp_machine::frame_tests::FrameKind;
use vrrp_machine::link_check::{Connectivity, DeviceCheck};
use wire::ethernet;
use wire::link_hello::{Hello, Test};

use super::LinkChecks;
use crate::member::Member;

impl LinkChecks {
    /// Sends the tests that are due on all networks on which hellos pass both ways.
    pub(super) fn run_frame_tests(&mut self, members: &[Member], is_active: bool) {
        for routers in members.chunk_by(|a, b| a.device() == b.device()) {
            let Some(member) = routers.first() else {
                continue;
            };
            let wanted = self.applicable_tests(member, routers, is_active);
            let Some(tests) = self.frame_tests.get_mut(member.device()) else {
                continue;
            };
            for (interface, kind) in tests.tick(wanted.into_iter()) {
                // An error counts as a lost frame.
                let _lost = self.send_test(member, routers, interface, kind);
            }
        }
    }

    /// The tests of the device of `member`, which has the virtual routers `routers`.
    fn applicable_tests(
        &self,
        member: &Member,
        routers: &[Member],
        is_active: bool,
    ) -> Vec<(Giid, FrameKind)> {
        let mut virtual_macs = BTreeSet::new();
        // Only the active node may use a virtual MAC address, because the switches learn its port.
        for router in routers
            .iter()
            .filter(|it| is_active && it.link_up && it.plan.mac.is_some())
        {
            let vlans = router.plan.announced_addresses.iter();
            virtual_macs.extend(vlans.map(|(vlan, _)| (vlan.0, router.plan.addresses.family())));
        }
        let states = self
            .devices
            .get(member.device())
            .into_iter()
            .flat_map(DeviceCheck::states);
        let mut wanted = Vec::new();
        for (interface, _) in states.filter(|it| it.1 == Connectivity::PeerReachable) {
            let Some(network) = self.network(member, interface) else {
                continue;
            };
            // On a PPPoE line, the ordinary hellos test the shared MAC address, and the standby only replies.
            let applies = |kind: &FrameKind| match *kind {
                FrameKind::Large => is_active || !network.is_pppoe,
                FrameKind::Broadcast => !network.is_pppoe,
                FrameKind::VirtualMac(family) => {
                    !network.is_pppoe && virtual_macs.contains(&(network.vlan.0, family))
                }
            };
            let kinds = FrameKind::ALL.into_iter().filter(applies);
            wanted.extend(kinds.map(|kind| (interface, kind)));
        }
        wanted
    }

    fn send_test(
        &self,
        member: &Member,
        routers: &[Member],
        interface: Giid,
        kind: FrameKind,
    ) -> Option<()> {
        let network = self.network(member, interface)?;
        let virtual_mac = |family| {
            let mut routers = routers.iter();
            routers
                .find(|it| it.plan.addresses.family() == family)?
                .plan
                .mac
        };
        let (peer, own) = (
            self.devices.get(member.device())?.peer_mac()?,
            member.plan.device_mac(),
        );
        let full_size = ethernet::HEADER_LEN + usize::from(network.mtu);
        let (macs, length) = match kind {
            FrameKind::Large if network.is_pppoe => ((peer, virtual_mac(Family::V4)?), full_size),
            FrameKind::Large => ((peer, own), full_size),
            FrameKind::Broadcast => ((MacAddr::BROADCAST, own), 0),
            FrameKind::VirtualMac(family) => ((peer, virtual_mac(family)?), 0),
        };
        let test = Test {
            kind: kind.code(),
            is_reply: false,
        };
        self.send_test_hello(member, macs, (interface, test), length)
    }

    /// Handles the peer's test or reply, which arrived in a frame of `length` bytes from `src`.
    pub(crate) fn on_test(
        &mut self,
        member: &Member,
        (src, hello): &(MacAddr, Hello),
        length: usize,
    ) {
        let Some(test) = hello.test else { return };
        if !test.is_reply {
            let reply = Test {
                is_reply: true,
                ..test
            };
            let macs = (*src, member.plan.device_mac());
            let _lost = self.send_test_hello(member, macs, (hello.interface, reply), length);
        } else if let Some(tests) = self.frame_tests.get_mut(member.device())
            && let Some(kind) = FrameKind::ALL.into_iter().find(|it| it.code() == test.kind)
        {
            tests.on_reply(hello.interface, kind);
        }
    }

    /// Sends a test or reply, padded to `length` bytes.
    fn send_test_hello(
        &self,
        member: &Member,
        (dst, src): (MacAddr, MacAddr),
        (interface, test): (Giid, Test),
        length: usize,
    ) -> Option<()> {
        let hello = Hello {
            node: self.node,
            interface,
            receives_peer_hellos: true,
            answers_tests: true,
            test: Some(test),
            reachable_hosts: Vec::new(),
            unreachable_hosts: Vec::new(),
        };
        let mut frame = self.codec.write(dst, src, &hello);
        frame.resize(frame.len().max(length), 0);
        let vlan = self.network(member, interface)?.vlan;
        member.port()?.send_on_vlan(vlan, &frame).ok()
    }
}
