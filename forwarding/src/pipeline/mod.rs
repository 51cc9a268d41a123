//! The per-packet pipeline. `stages.rs` has the order of the stages, and passes each packet to these types:
//!
//! | Type | Task | Borrows |
//! |---|---|---|
//! | `NeighborDiscovery`, `Multicast` | ARP and Neighbor Discovery; group traffic | Output |
//! | `Fragments` | Finds the flow of a fragment | Output |
//! | `Tunnels` | Encrypted packets of VPN programs | Sessions, output |
//! | `Peering` | Secure vector routing | Sessions, output |
//! | `LocalDelivery`, `LocalSender` | Packets to and from the router's services | Sessions, output |
//! | `Forwarder` | Translates and sends all other packets | Sessions, output |
//! | `Tracer` | Evaluates a flow for an operator | Sessions, output, waypoint ports |
//!
//! None of them calls back into [`Pipeline`]. Each stage returns an outcome or a drop reason, which the shard counts.

mod arp_nd;
mod background;
mod cross_node;
mod firewall;
mod first_packet;
mod flooded;
mod flow_log;
mod forward;
mod fragments;
mod ingress;
mod limits;
mod local;
mod migrate;
mod mss;
mod multicast;
mod output;
mod packet;
mod ping;
mod revalidate;
mod sessions;
mod stages;
mod state;
mod steer;
mod svr;
mod trace;
mod tunnel;
mod uplink_move;
mod uplink_trial;

use session::table::SessionMatch;
use types::FlowKey;

use self::arp_nd::NeighborDiscovery;
use self::forward::Forwarder;
use self::fragments::Fragments;
use self::local::{LocalDelivery, LocalSender, OspfRestarts};
use self::multicast::Multicast;
use self::output::Output;
use self::revalidate::Revalidator;
use self::sessions::Sessions;
use self::svr::Peering;
use self::trace::Tracer;
use self::tunnel::Tunnels;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::svr::SvrState;
use crate::state::tunnel_arrivals::TunnelArrivals;

pub(crate) use sessions::offload::fast_path_traffic;
pub(crate) use sessions::per_shard_limit;
pub(crate) use state::{ShardState, TakeoverFlowLogScan};

/// The outcome of processing a packet that was not dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// The packet was forwarded, or a reply was sent.
    Sent,
    /// The packet was for this node, and has been processed.
    Consumed,
    /// The packet is queued until its neighbour is resolved, its first fragment arrives, or its session exists.
    Waiting,
    /// The packet was handed to another shard.
    HandedOver,
    /// The packet was sent to the other node over the fabric.
    SentToPeer,
}

/// Passes packets through the stages, and lends each stage its part of the shard's state.
pub(crate) struct Pipeline<'a, O> {
    env: &'a BatchEnv,
    output: Output<'a, O>,
    sessions: &'a mut Sessions,
    fragments: &'a mut Fragments,
    svr: &'a mut SvrState,
    tunnel_arrivals: &'a mut TunnelArrivals,
    ospf_restarts_with_hello: &'a mut OspfRestarts,
}

impl<'a, O: Outbox> Pipeline<'a, O> {
    #[inline]
    pub(crate) fn new(env: &'a BatchEnv, state: &'a mut ShardState, out: &'a mut O) -> Self {
        Self {
            env,
            output: Output::new(env, &mut state.output, &mut state.frame_buffer, out),
            sessions: &mut state.sessions,
            fragments: &mut state.fragments,
            svr: &mut state.svr,
            tunnel_arrivals: &mut state.tunnel_arrivals,
            ospf_restarts_with_hello: &mut state.ospf_restarts_with_hello,
        }
    }

    /// The same pipeline with other routes.
    fn with_env<'e>(&'e mut self, env: &'e BatchEnv) -> Pipeline<'e, O> {
        Pipeline {
            env,
            output: self.output.with_env(env),
            sessions: self.sessions,
            fragments: self.fragments,
            svr: self.svr,
            tunnel_arrivals: self.tunnel_arrivals,
            ospf_restarts_with_hello: self.ospf_restarts_with_hello,
        }
    }

    const fn neighbor_discovery(&mut self) -> NeighborDiscovery<'_, 'a, O> {
        NeighborDiscovery::new(&mut self.output)
    }

    const fn multicast(&mut self) -> Multicast<'_, 'a, O> {
        Multicast::new(&mut self.output)
    }

    const fn tunnels(&mut self) -> Tunnels<'_, 'a, O> {
        Tunnels::new(
            self.tunnel_arrivals,
            self.sessions,
            Revalidator::new(self.svr),
            &mut self.output,
        )
    }

    pub(crate) const fn peering(&mut self) -> Peering<'_, 'a, O> {
        Peering::new(self.svr, self.sessions, &mut self.output)
    }

    const fn local_delivery(&mut self) -> LocalDelivery<'_, 'a, O> {
        LocalDelivery::new(self.sessions, &mut self.output)
    }

    const fn local_sender(&mut self) -> LocalSender<'_, 'a, O> {
        LocalSender::new(
            self.ospf_restarts_with_hello,
            self.fragments,
            self.sessions,
            Revalidator::new(self.svr),
            &mut self.output,
        )
    }

    const fn forwarder(&mut self) -> Forwarder<'_, 'a, O> {
        Forwarder::new(self.sessions, &mut self.output)
    }

    pub(crate) const fn tracer(&mut self) -> Tracer<'_, 'a, O> {
        Tracer::new(self.svr, self.sessions, &mut self.output)
    }

    #[inline]
    fn lookup_revalidated_session(&mut self, key: &FlowKey) -> Option<SessionMatch> {
        Revalidator::new(self.svr).lookup_revalidated_session(self.sessions, &mut self.output, key)
    }
}
