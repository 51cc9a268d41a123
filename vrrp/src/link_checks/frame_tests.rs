//! Sends and answers the hellos of [`vrrp_machine::frame_tests`].

use std::collections::BTreeSet;

use types::{Giid, MacAddr};
use vrrp_machine::frame_tests::FrameKind;
use vrrp_machine::link_check::{Connectivity, DeviceCheck, NetworkKind};
use wire::ethernet;
use wire::link_hello::{Hello, Test};

use super::{LinkChecks, ReceivedHello, source_mac};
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
                let _lost = self.send_test(member, routers, is_active, (interface, kind));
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
            // On a provider's line, the ordinary hellos test the shared MAC address, and the standby only replies.
            let is_line = network.kind.is_line();
            let applies = |kind: &FrameKind| match *kind {
                _ if is_line && !is_active => false,
                FrameKind::Large => true,
                FrameKind::Broadcast => network.kind != NetworkKind::PppoeLine,
                FrameKind::VirtualMac(family) => {
                    !is_line && virtual_macs.contains(&(network.vlan.0, family))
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
        is_active: bool,
        (interface, kind): (Giid, FrameKind),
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
            source_mac(member, network, is_active),
        );
        let full_size = ethernet::HEADER_LEN + usize::from(network.mtu);
        let (macs, length) = match kind {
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

    /// Handles the peer's test or reply.
    pub(super) fn on_test(&mut self, member: &Member, is_active: bool, received: &ReceivedHello) {
        let hello = &received.hello;
        let Some((test, network)) = hello.test.zip(self.network(member, hello.interface)) else {
            return;
        };
        if !test.is_reply {
            let reply = Test {
                is_reply: true,
                ..test
            };
            let macs = (received.src, source_mac(member, network, is_active));
            let _lost =
                self.send_test_hello(member, macs, (hello.interface, reply), received.length);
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
