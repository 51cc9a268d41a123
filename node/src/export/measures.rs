//! What monitoring systems get beside the registry's figures, gathered from where the node has it anyway.

use ha::verdict::Check;
use proto::ops::{BgpNeighbor, OspfNeighbor, VirtualRouter};
use telemetry::Measure;
use telemetry::measure::{
    BGP_PREFIXES, BGP_STATE, BGP_UPTIME, CLOCK_OFFSET, CONVERGENCE, OSPF_STATE, PROGRAMMING,
    QUEUE_WAIT, RAFT_COMMIT, RAFT_ROLE, READINESS, SAMPLE, SESSIONS_CREATED, UPTIME, VERDICT,
    VRRP_STATE,
};
use types::Instant;

use crate::operator::{Desk, exact};

#[rustfmt::skip]
const VERDICTS: &[&str] = &["protected", "degraded", "unprotected", "maintenance", "no_quorum", "split_brain"];
/// RFC 9568 §6.4.
const VRRP: &[&str] = &["initialize", "backup", "active"];
/// RFC 4271 §8.2.2.
#[rustfmt::skip]
const BGP: &[&str] = &["idle", "connect", "active", "opensent", "openconfirm", "established"];
/// RFC 2328 §10.1.
#[rustfmt::skip]
const OSPF: &[&str] = &["down", "attempt", "init", "2_way", "exstart", "exchange", "loading", "full"];

impl Desk {
    pub(crate) fn measures(&self) -> Vec<Measure> {
        let verdict = self.verdict.borrow().judgement.verdict;
        let (updates, routing) = (self.routing.borrow().updates, self.answer_routing());
        let mut all = vec![
            UPTIME.of(&[], (self.clock.now() - Instant::START).as_secs_f64()),
            SESSIONS_CREATED.of(&[], exact(self.data_plane.counts().opened)),
            SAMPLE.of(&[], self.oversight.kept.borrow().times),
            PROGRAMMING.of(&[], updates.latencies),
            CONVERGENCE.of(&[], updates.holds),
        ];
        all.extend(VERDICT.one_hot(&[], ("state", VERDICTS), verdict.as_str()));
        let processors = self.data_plane.processors().into_iter();
        all.extend(processors.map(|it| QUEUE_WAIT.of(&[("thread.name", it.thread)], it.waits)));
        let (control, state) = (&self.cluster.control, &self.cluster.state);
        for (status, effort) in [
            (control.status(), control.effort()),
            (state.status(), state.effort()),
        ] {
            let leads = status.leader == Some(self.site.id);
            let (name, role) = (
                status.group.to_string(),
                if leads { "leader" } else { "follower" },
            );
            let group = [("group", name.as_str())];
            all.extend(RAFT_ROLE.one_hot(&group, ("role", &["leader", "follower"]), role));
            all.push(RAFT_COMMIT.of(&group, effort.proposal_times));
        }
        all.extend(
            self.answer_vrrp()
                .virtual_routers
                .iter()
                .flat_map(of_router),
        );
        all.extend(routing.bgp_neighbors.iter().flat_map(of_bgp));
        all.extend(routing.ospf_neighbors.iter().flat_map(of_ospf));
        all.extend(self.of_pair());
        all.extend(self.timings.measures());
        all
    }

    fn of_pair(&self) -> Vec<Measure> {
        let failed = self.verdict.borrow().judgement.failed.clone();
        let readiness = |check: Check| {
            let passes = failed.iter().all(|it| it.check != check);
            READINESS.of(&[("check", check.as_str())], f64::from(u8::from(passes)))
        };
        let offset = self
            .site
            .peer()
            .zip(self.roles.status())
            .and_then(|(peer, status)| {
                let us = status.clock_ahead_us()?;
                let seconds = exact(us.unsigned_abs()) / if us < 0 { -1e6 } else { 1e6 };
                Some(CLOCK_OFFSET.of(&[("tandem.peer.node", peer.name.as_str())], seconds))
            });
        Check::ALL
            .map(readiness)
            .into_iter()
            .chain(offset)
            .collect()
    }
}

fn of_router(router: &VirtualRouter) -> Vec<Measure> {
    let attributes = [
        ("network.interface.name", router.interface.as_str()),
        ("network.type", &router.family),
        ("tandem.vrrp.vrid", &router.vrid.to_string()),
    ];
    VRRP_STATE.one_hot(&attributes, ("state", VRRP), &router.state)
}

fn of_bgp(neighbor: &BgpNeighbor) -> Vec<Measure> {
    let peer = ("network.peer.address", neighbor.address.as_str());
    let mut all = BGP_STATE.one_hot(&[peer], ("state", BGP), first_word(&neighbor.state));
    for (direction, count) in [
        ("receive", neighbor.prefixes_accepted),
        ("transmit", neighbor.prefixes_sent),
    ] {
        all.push(BGP_PREFIXES.of(&[peer, ("network.io.direction", direction)], exact(count)));
    }
    all.extend(
        neighbor
            .uptime_ms
            .map(|ms| BGP_UPTIME.of(&[peer], exact(ms) / 1e3)),
    );
    all
}

fn of_ospf(neighbor: &OspfNeighbor) -> Vec<Measure> {
    let attributes = [
        ("network.interface.name", neighbor.interface.as_str()),
        ("tandem.ospf.router_id", &neighbor.router_id),
        ("tandem.ospf.version", &neighbor.version.to_string()),
    ];
    OSPF_STATE.one_hot(&attributes, ("state", OSPF), first_word(&neighbor.state))
}

/// FRR says more than the state: `Full/DR`, `Idle (Admin)`; and its two OSPF daemons spell one differently.
fn first_word(state: &str) -> &str {
    match state.split(['/', ' ']).next().unwrap_or(state) {
        "Twoway" => "2-Way",
        word => word,
    }
}
