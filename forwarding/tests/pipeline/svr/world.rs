//! The wires between the two routers, and their clocks.

use std::time::Duration;

use forwarding::model::plan::PortIndex;
use forwarding::{Count, Plan};
use svr::Status;
use types::{DropReason, Endpoint, FlowKey};
use wire::packet::{Frame, parse};
use wire::svr::{PORT, has_cookie};
use wire::{IpPacket, rewrite};

use super::sites::{BRANCH, BRANCH_SPARE, BRANCH_V6, HUB, HUB_SPARE, HUB_V6, NAT, Sites};
use crate::support::frames::Build;
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE, DMZ_HOST, DMZ_HOST_V6, DMZ_MAC, EPOCH,
    LAN, LAN_VIRTUAL, LAN_VIRTUAL_V6, WAN, WAN_VIRTUAL, WAN_VIRTUAL_V6,
};

pub(super) const ACK: u8 = 0x10;
pub(super) const SYN: u8 = 0x02;
/// Payload that must never cross between the routers in the clear.
pub(super) const PRIVATE: &[u8] = b"private payload";
const STEP: Duration = Duration::from_millis(10);

/// A frame between the routers, as its receiver gets it.
#[derive(Clone, Debug)]
pub(super) struct Crossing {
    pub to_hub: bool,
    pub is_spare: bool,
    pub frame: Vec<u8>,
}

pub(super) struct World {
    pub sites: Sites,
    pub branch: Bench,
    pub hub: Bench,
    /// What has crossed between waypoints.
    pub crossed: Vec<Crossing>,
    /// What has crossed beside them.
    pub beside: Vec<Crossing>,
    pub at_client: Vec<Vec<u8>>,
    pub at_server: Vec<Vec<u8>>,
    /// Which frames get lost.
    pub loses: Box<dyn FnMut(&Crossing) -> bool>,
    /// How the NAT changes ports.
    pub mask: u16,
}

impl World {
    /// With all paths up.
    pub(super) fn new(sites: Sites) -> Self {
        let mut world = Self {
            branch: router(sites.branch(1), None),
            hub: router(sites.hub(), None),
            sites,
            crossed: Vec::new(),
            beside: Vec::new(),
            at_client: Vec::new(),
            at_server: Vec::new(),
            loses: Box::new(|_| false),
            mask: 0x8001,
        };
        world.run(6_000);
        assert_eq!(statuses(&world.branch), [Status::Up; 3]);
        assert_eq!(statuses(&world.hub), [Status::Up; 3]);
        world.crossed.clear();
        world
    }

    /// Lets so many milliseconds pass.
    pub(super) fn run(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            for bench in [&mut self.branch, &mut self.hub] {
                bench.advance(STEP);
                for shard in &mut bench.shards {
                    shard.expire(&mut bench.out);
                    shard.revalidate_some(&mut bench.out);
                }
            }
            self.carry();
        }
    }

    pub(super) fn restart_hub(&mut self) {
        self.hub = router(self.sites.hub(), Some(&self.hub));
    }

    /// The hub's sessions are gone and no hello says so.
    pub(super) fn forget(&mut self) {
        let ends = self
            .hub
            .changes()
            .into_iter()
            .map(|change| types::SessionChange::Remove {
                id: change.id(),
                epoch: types::Epoch(u64::MAX),
                version: 1,
            });
        let ends: Vec<_> = ends.collect();
        for shard in &mut self.hub.shards {
            shard.install(&ends, &mut self.hub.out);
        }
        assert_eq!(self.hub.sessions(), 0);
    }

    /// Another machine has the branch's addresses, and its sessions if it is a node of the same router. Returns the former one.
    pub(super) fn replace_branch(&mut self, router_name: &'static str, node: u8) -> Bench {
        let is_same = router_name == self.sites.router && node != 1;
        self.sites.router = router_name;
        let changes = self.branch.changes();
        let mut next = standby(self.sites.branch(node), Some(&self.branch));
        for change in changes.iter().filter(|_| is_same) {
            if let types::SessionChange::Put(record) = change {
                let owner = next.shared.steering.shard(
                    &record.context(),
                    forwarding::state::steering::Arrival::Inside,
                );
                next.shards[owner.0].install(std::slice::from_ref(change), &mut next.out);
            }
        }
        next.open(EPOCH.next_for(types::NodeId(node)));
        std::mem::replace(&mut self.branch, next)
    }

    /// The client sends; what the server gets for it.
    pub(super) fn ask(&mut self, frame: Vec<u8>) -> Vec<Vec<u8>> {
        let _counted = self.branch.receive(LAN, frame);
        self.carry();
        std::mem::take(&mut self.at_server)
    }

    /// The server sends; what the client gets for it.
    pub(super) fn answer(&mut self, frame: Vec<u8>) -> Vec<Vec<u8>> {
        let _counted = self.hub.receive(DMZ, frame);
        self.carry();
        std::mem::take(&mut self.at_client)
    }

    /// A connection from `port` whose handshake is over; gives the client as the server sees it.
    pub(super) fn connect(&mut self, port: u16) -> Endpoint {
        let seen = key(&only(self.ask(upload(port, SYN, b"")))).src;
        only(self.answer(download(seen, SYN | ACK, b"")));
        only(self.ask(upload(port, ACK, b"")));
        seen
    }

    /// Whether both directions of that connection get through, the server's first.
    pub(super) fn works(&mut self, port: u16, seen: Endpoint) -> bool {
        let down = self.answer(download(seen, ACK, b"down"));
        let up = self.ask(upload(port, ACK, b"up"));
        let is = |frames: &[Vec<u8>], said: &[u8]| matches!(frames, [one] if data(one) == said);
        is(&down, b"down") && is(&up, b"up") && key(&up[0]).src == seen
    }

    /// Which frames between waypoints have had metadata since the last call.
    pub(super) fn signed(&mut self) -> Vec<bool> {
        let crossed = self.crossed.drain(..);
        crossed.map(|it| has_cookie(data(&it.frame))).collect()
    }

    pub(super) fn inject(&mut self, crossing: Crossing) -> Result<forwarding::Outcome, DropReason> {
        let (bench, spare) = if crossing.to_hub {
            (&mut self.hub, LAN)
        } else {
            (&mut self.branch, DMZ)
        };
        let result = bench.receive(if crossing.is_spare { spare } else { WAN }, crossing.frame);
        bench.begin();
        result
    }

    pub(super) fn carry(&mut self) {
        loop {
            let sent = [(true, self.branch.sent()), (false, self.hub.sent())];
            if sent.iter().all(|(_, frames)| frames.is_empty()) {
                return;
            }
            for (to_hub, frames) in sent {
                for (port, frame) in frames {
                    self.carry_one(to_hub, port, frame);
                }
            }
        }
    }

    fn carry_one(&mut self, to_hub: bool, port: PortIndex, mut frame: Vec<u8>) {
        let ip = packet(&frame);
        let is_whole = ip.fragment.is_none();
        assert!(
            ip.ip_len() <= 1_500 && (!is_whole || ip.is_intact(&frame)),
            "{ip:?}"
        );
        match (to_hub, port) {
            (true, LAN) => return self.at_client.push(frame),
            (false, DMZ) => return self.at_server.push(frame),
            _ => {}
        }
        assert!(
            frame.windows(PRIVATE.len()).all(|it| it != PRIVATE),
            "{ip:?}"
        );
        let (is_spare, flow) = (port != WAN, ip.flow_key());
        let is_beside = flow.is_some_and(|it| it.src.port == PORT);
        if let Some(FlowKey {
            mut src, mut dst, ..
        }) = flow
            && self.sites.has_nat
            && !is_spare
            && src.ip.is_ipv4()
        {
            let (end, address) = if to_hub {
                (&mut src, NAT)
            } else {
                (&mut dst, BRANCH)
            };
            *end = Endpoint::new(address.parse().unwrap(), end.port ^ self.mask);
            rewrite::translate(&mut frame, &ip, src, dst).unwrap();
        }
        let crossing = Crossing {
            to_hub,
            is_spare,
            frame,
        };
        if !(self.loses)(&crossing) {
            if is_beside {
                &mut self.beside
            } else {
                &mut self.crossed
            }
            .push(crossing.clone());
            let _counted = self.inject(crossing);
        }
    }
}

fn router(plan: Plan, former: Option<&Bench>) -> Bench {
    let mut bench = standby(plan, former);
    bench.open(EPOCH);
    bench
        .shared
        .cover(types::GroupId::First, types::Coverage::Complete);
    bench
}

fn standby(plan: Plan, former: Option<&Bench>) -> Bench {
    let mut bench = Bench::with(plan.clone());
    bench.reconfigure(plan);
    bench.now = former.map_or(bench.now, |former| former.now + STEP);
    bench.know(&[
        (1, CLIENT, CLIENT_MAC),
        (1, CLIENT_V6, CLIENT_MAC),
        (1, BRANCH_SPARE, DMZ_DEVICE),
        (2, BRANCH, WAN_VIRTUAL),
        (2, HUB, WAN_VIRTUAL),
        (2, NAT, WAN_VIRTUAL),
        (2, BRANCH_V6, WAN_VIRTUAL_V6),
        (2, HUB_V6, WAN_VIRTUAL_V6),
        (3, HUB_SPARE, LAN_VIRTUAL),
        (3, DMZ_HOST, DMZ_MAC),
        (3, DMZ_HOST_V6, DMZ_MAC),
    ]);
    bench.begin();
    bench
}

pub(super) fn client() -> Build {
    Build::new(CLIENT_MAC, LAN_VIRTUAL, CLIENT, DMZ_HOST)
}

pub(super) fn client_v6() -> Build {
    Build::new(CLIENT_MAC, LAN_VIRTUAL_V6, CLIENT_V6, DMZ_HOST_V6)
}

pub(super) fn server(to: &str) -> Build {
    let from = if to.contains(':') {
        DMZ_HOST_V6
    } else {
        DMZ_HOST
    };
    Build::new(DMZ_MAC, DMZ_DEVICE, from, to)
}

pub(super) fn upload(port: u16, flags: u8, data: &[u8]) -> Vec<u8> {
    client().tcp((port, 443), flags, 100, 900, data)
}

pub(super) fn download(to: Endpoint, flags: u8, data: &[u8]) -> Vec<u8> {
    server(&to.ip.to_string()).tcp((443, to.port), flags, 900, 100, data)
}

pub(super) fn is_on_the_spare(world: &mut World, port: u16) -> bool {
    only(world.ask(upload(port, ACK, b"where?")));
    world.crossed.last().unwrap().is_spare
}

pub(super) fn statuses(bench: &Bench) -> Vec<Status> {
    let peers = bench.shared.peers.load();
    peers.paths.iter().map(|path| path.state.status).collect()
}

pub(super) fn counted(bench: &Bench, what: Count) -> u64 {
    let peers = bench.shared.peers.load();
    peers.paths.iter().map(|path| path.tally.get(what)).sum()
}

pub(super) fn packet(frame: &[u8]) -> IpPacket {
    match parse(frame) {
        Ok(Frame::Ip(ip)) => ip,
        other => panic!("{other:?}"),
    }
}

pub(super) fn key(frame: &[u8]) -> FlowKey {
    packet(frame).flow_key().unwrap()
}

pub(super) fn data(frame: &[u8]) -> &[u8] {
    packet(frame).split(frame).1
}

#[track_caller]
pub(super) fn only(mut frames: Vec<Vec<u8>>) -> Vec<u8> {
    assert_eq!(frames.len(), 1, "{frames:02x?}");
    frames.remove(0)
}
