//! A simulation of the links between the two SVR routers, and of their clocks.

use std::time::Duration;

use forwarding::model::plan::PortIndex;
use forwarding::{PathCounter, Plan};
use svr::Status;
use types::{DropReason, Endpoint, FlowKey};
use wire::packet::{Frame, parse};
use wire::svr::{PORT, has_cookie};
use wire::{IpPacket, rewrite};

use super::sites::{
    BRANCH_IP, BRANCH_SPARE_PATH_IP, BRANCH_V6, HUB_IP, HUB_SPARE_PATH_IP, HUB_V6, NAT_PUBLIC_IP,
    SiteSettings,
};
use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_HOST_V6, DMZ_MAC, EPOCH, LAN,
    LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, TestBench, WAN, WAN_VIRTUAL_MAC, WAN_VIRTUAL_MAC_V6,
};

pub(super) const ACK: u8 = 0x10;
pub(super) const SYN: u8 = 0x02;
/// A test payload that must never cross between the routers unencrypted.
pub(super) const MUST_BE_ENCRYPTED_PAYLOAD: &[u8] = b"private payload";
const TIME_STEP: Duration = Duration::from_millis(10);

/// A frame between the two routers, as it arrives at the receiver.
#[derive(Clone, Debug)]
pub(super) struct InterRouterFrame {
    pub to_hub: bool,
    pub is_on_spare_path: bool,
    pub frame: Vec<u8>,
}

pub(super) struct TestNetwork {
    pub sites: SiteSettings,
    pub branch: TestBench,
    pub hub: TestBench,
    /// The frames delivered between session waypoints.
    pub svr_session_frames: Vec<InterRouterFrame>,
    /// The out-of-band frames delivered on the SVR control port, such as hellos and probes.
    pub control_frames: Vec<InterRouterFrame>,
    pub received_by_client: Vec<Vec<u8>>,
    pub received_by_server: Vec<Vec<u8>>,
    /// Returns `true` for each frame that the link should drop.
    pub drop_filter: Box<dyn FnMut(&InterRouterFrame) -> bool>,
    /// The simulated NAT translates ports by XOR with this value.
    pub nat_port_xor: u16,
}

impl TestNetwork {
    /// Creates both routers, and runs them until all paths are up.
    pub(super) fn new(sites: SiteSettings) -> Self {
        let mut world = Self {
            branch: active_router(sites.branch_plan(1), None),
            hub: active_router(sites.hub_plan(), None),
            sites,
            svr_session_frames: Vec::new(),
            control_frames: Vec::new(),
            received_by_client: Vec::new(),
            received_by_server: Vec::new(),
            drop_filter: Box::new(|_| false),
            nat_port_xor: 0x8001,
        };
        world.run_for_ms(6_000);
        assert_eq!(path_statuses(&world.branch), [Status::Up; 3]);
        assert_eq!(path_statuses(&world.hub), [Status::Up; 3]);
        world.svr_session_frames.clear();
        world
    }

    /// Runs both routers for `ms` milliseconds of simulated time.
    pub(super) fn run_for_ms(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            for bench in [&mut self.branch, &mut self.hub] {
                bench.advance(TIME_STEP);
                for shard in &mut bench.shards {
                    shard.expire_sessions_and_frames(&mut bench.outbox);
                    shard.revalidate_next_batch(&mut bench.outbox);
                }
            }
            self.deliver_all();
        }
    }

    pub(super) fn restart_hub(&mut self) {
        self.hub = active_router(self.sites.hub_plan(), Some(&self.hub));
    }

    /// Removes the hub's sessions without a restart, so that no hello announces the loss.
    pub(super) fn clear_hub_sessions(&mut self) {
        let ends = self.hub.take_session_changes().into_iter().map(|change| {
            types::SessionChange::Remove {
                id: change.id(),
                epoch: types::Epoch(u64::MAX),
                version: 1,
            }
        });
        let ends: Vec<_> = ends.collect();
        for shard in &mut self.hub.shards {
            shard.install_replicated_changes(&ends, &mut self.hub.outbox);
        }
        assert_eq!(self.hub.session_count(), 0);
    }

    /// Replaces the branch with another machine that has its addresses. A node of the same router also inherits its
    /// sessions. Returns the former branch.
    pub(super) fn replace_branch(&mut self, router_name: &'static str, node: u8) -> TestBench {
        let is_same = router_name == self.sites.branch_router_name && node != 1;
        self.sites.branch_router_name = router_name;
        let changes = self.branch.take_session_changes();
        let mut next = standby_router(self.sites.branch_plan(node), Some(&self.branch));
        for change in changes.iter().filter(|_| is_same) {
            if let types::SessionChange::Put(record) = change {
                let owner = next.shared.steering.owner_shard(
                    &record.original_flow_key(),
                    forwarding::state::steering::SteeringMode::Inside,
                );
                next.shards[owner.0]
                    .install_replicated_changes(std::slice::from_ref(change), &mut next.outbox);
            }
        }
        next.become_active(EPOCH.next_claimable_by(types::NodeId(node)));
        std::mem::replace(&mut self.branch, next)
    }

    /// Sends `frame` from the client, and returns the frames that reach the server.
    pub(super) fn send_from_client(&mut self, frame: Vec<u8>) -> Vec<Vec<u8>> {
        let _counted = self.branch.receive(LAN, frame);
        self.deliver_all();
        std::mem::take(&mut self.received_by_server)
    }

    /// Sends `frame` from the server, and returns the frames that reach the client.
    pub(super) fn send_from_server(&mut self, frame: Vec<u8>) -> Vec<Vec<u8>> {
        let _counted = self.hub.receive(DMZ, frame);
        self.deliver_all();
        std::mem::take(&mut self.received_by_client)
    }

    /// Completes a TCP handshake from client port `port`. Returns the client's endpoint as the server sees it.
    pub(super) fn connect(&mut self, port: u16) -> Endpoint {
        let seen = flow_key_of(&single_frame(
            self.send_from_client(client_segment(port, SYN, b"")),
        ))
        .src;
        single_frame(self.send_from_server(server_segment(seen, SYN | ACK, b"")));
        single_frame(self.send_from_client(client_segment(port, ACK, b"")));
        seen
    }

    /// Whether the connection from `port` delivers data in both directions. The server sends first.
    pub(super) fn connection_works(&mut self, port: u16, seen: Endpoint) -> bool {
        let down = self.send_from_server(server_segment(seen, ACK, b"down"));
        let up = self.send_from_client(client_segment(port, ACK, b"up"));
        let is =
            |frames: &[Vec<u8>], text: &[u8]| matches!(frames, [one] if payload_of(one) == text);
        is(&down, b"down") && is(&up, b"up") && flow_key_of(&up[0]).src == seen
    }

    /// Takes the waypoint frames since the last call, and returns for each whether it carried metadata.
    pub(super) fn take_which_frames_had_metadata(&mut self) -> Vec<bool> {
        let crossed = self.svr_session_frames.drain(..);
        crossed
            .map(|it| has_cookie(payload_of(&it.frame)))
            .collect()
    }

    pub(super) fn inject_frame(
        &mut self,
        crossing: InterRouterFrame,
    ) -> Result<forwarding::Outcome, DropReason> {
        let (bench, spare) = if crossing.to_hub {
            (&mut self.hub, LAN)
        } else {
            (&mut self.branch, DMZ)
        };
        let result = bench.receive(
            if crossing.is_on_spare_path {
                spare
            } else {
                WAN
            },
            crossing.frame,
        );
        bench.start_batch();
        result
    }

    pub(super) fn deliver_all(&mut self) {
        loop {
            let sent = [
                (true, self.branch.take_sent_frames()),
                (false, self.hub.take_sent_frames()),
            ];
            if sent.iter().all(|(_, frames)| frames.is_empty()) {
                return;
            }
            for (to_hub, frames) in sent {
                for (port, frame) in frames {
                    self.deliver_one(to_hub, port, frame);
                }
            }
        }
    }

    fn deliver_one(&mut self, to_hub: bool, port: PortIndex, mut frame: Vec<u8>) {
        let ip = parse_ip_packet(&frame);
        let is_whole = ip.fragment.is_none();
        assert!(
            ip.ip_len() <= 1_500 && (!is_whole || ip.has_valid_checksum(&frame)),
            "{ip:?}"
        );
        match (to_hub, port) {
            (true, LAN) => return self.received_by_client.push(frame),
            (false, DMZ) => return self.received_by_server.push(frame),
            _ => {}
        }
        assert!(
            frame
                .windows(MUST_BE_ENCRYPTED_PAYLOAD.len())
                .all(|it| it != MUST_BE_ENCRYPTED_PAYLOAD),
            "{ip:?}"
        );
        let (is_on_spare_path, flow) = (port != WAN, ip.flow_key());
        let is_out_of_band = flow.is_some_and(|it| it.src.port == PORT);
        if let Some(FlowKey {
            mut src, mut dst, ..
        }) = flow
            && self.sites.first_path_has_nat
            && !is_on_spare_path
            && src.ip.is_ipv4()
        {
            let (end, address) = if to_hub {
                (&mut src, NAT_PUBLIC_IP)
            } else {
                (&mut dst, BRANCH_IP)
            };
            *end = Endpoint::new(address.parse().unwrap(), end.port ^ self.nat_port_xor);
            rewrite::translate(&mut frame, &ip, src, dst).unwrap();
        }
        let crossing = InterRouterFrame {
            to_hub,
            is_on_spare_path,
            frame,
        };
        if !(self.drop_filter)(&crossing) {
            if is_out_of_band {
                &mut self.control_frames
            } else {
                &mut self.svr_session_frames
            }
            .push(crossing.clone());
            let _counted = self.inject_frame(crossing);
        }
    }
}

fn active_router(plan: Plan, former: Option<&TestBench>) -> TestBench {
    let mut bench = standby_router(plan, former);
    bench.become_active(EPOCH);
    bench
        .shared
        .set_sync_state(types::GroupId::First, types::SessionSyncState::Complete);
    bench
}

pub(super) fn standby_router(plan: Plan, former: Option<&TestBench>) -> TestBench {
    let mut bench = TestBench::with_plan(plan.clone());
    bench.reconfigure(plan);
    bench.now = former.map_or(bench.now, |former| former.now + TIME_STEP);
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (1, CLIENT_V6, CLIENT_MAC),
        (1, BRANCH_SPARE_PATH_IP, DMZ_DEVICE_MAC),
        (2, BRANCH_IP, WAN_VIRTUAL_MAC),
        (2, HUB_IP, WAN_VIRTUAL_MAC),
        (2, NAT_PUBLIC_IP, WAN_VIRTUAL_MAC),
        (2, BRANCH_V6, WAN_VIRTUAL_MAC_V6),
        (2, HUB_V6, WAN_VIRTUAL_MAC_V6),
        (3, HUB_SPARE_PATH_IP, LAN_VIRTUAL_MAC),
        (3, DMZ_HOST, DMZ_MAC),
        (3, DMZ_HOST_V6, DMZ_MAC),
    ]);
    bench.start_batch();
    bench
}

pub(super) fn client_to_server() -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, CLIENT, DMZ_HOST)
}

pub(super) fn client_to_server_v6() -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6)
}

pub(super) fn from_server_to(to: &str) -> FrameBuilder {
    let from = if to.contains(':') {
        DMZ_HOST_V6
    } else {
        DMZ_HOST
    };
    FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, from, to)
}

pub(super) fn client_segment(port: u16, flags: u8, data: &[u8]) -> Vec<u8> {
    client_to_server().tcp((port, 443), flags, 100, 900, data)
}

pub(super) fn server_segment(to: Endpoint, flags: u8, data: &[u8]) -> Vec<u8> {
    from_server_to(&to.ip.to_string()).tcp((443, to.port), flags, 900, 100, data)
}

pub(super) fn uses_spare_path(world: &mut TestNetwork, port: u16) -> bool {
    single_frame(world.send_from_client(client_segment(port, ACK, b"where?")));
    world.svr_session_frames.last().unwrap().is_on_spare_path
}

pub(super) fn path_statuses(bench: &TestBench) -> Vec<Status> {
    let peers = bench.shared.svr_peers.load();
    peers.paths.iter().map(|path| path.state.status).collect()
}

pub(super) fn path_counter(bench: &TestBench, what: PathCounter) -> u64 {
    let peers = bench.shared.svr_peers.load();
    peers.paths.iter().map(|path| path.counters.get(what)).sum()
}

pub(super) fn parse_ip_packet(frame: &[u8]) -> IpPacket {
    match parse(frame) {
        Ok(Frame::Ip(ip)) => ip,
        other => panic!("{other:?}"),
    }
}

pub(super) fn flow_key_of(frame: &[u8]) -> FlowKey {
    parse_ip_packet(frame).flow_key().unwrap()
}

pub(super) fn payload_of(frame: &[u8]) -> &[u8] {
    parse_ip_packet(frame).split_l4(frame).1
}

#[track_caller]
pub(super) fn single_frame(mut frames: Vec<Vec<u8>>) -> Vec<u8> {
    assert_eq!(frames.len(), 1, "{frames:02x?}");
    frames.remove(0)
}
