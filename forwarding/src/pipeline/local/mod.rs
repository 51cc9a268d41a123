//! The packets to and from the router's own addresses and services.

mod delivery;
mod outbound;
mod pppoe;
mod send;
mod sessions;

use std::collections::BTreeMap;
use std::net::IpAddr;

use types::Giid;
use wire::ospf::AnnouncedRestart;

use super::fragments::Fragments;
use super::output::Output;
use super::revalidate::Revalidator;
use super::sessions::Sessions;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

/// For each OSPF link, the graceful restart in which FRR has sent a Hello that the neighbours accept.
pub(super) type OspfRestarts = BTreeMap<(Giid, IpAddr), AnnouncedRestart>;

/// Receives the packets for the router.
pub(super) struct LocalDelivery<'a, 'o, O> {
    env: &'a BatchEnv,
    sessions: &'a mut Sessions,
    output: &'a mut Output<'o, O>,
}

/// Sends the packets of local services and of FRR.
pub(super) struct LocalSender<'a, 'o, O> {
    env: &'a BatchEnv,
    ospf_restarts_with_hello: &'a mut OspfRestarts,
    fragments: &'a mut Fragments,
    sessions: &'a mut Sessions,
    revalidator: Revalidator<'a>,
    output: &'a mut Output<'o, O>,
}

impl<'a, 'o, O: Outbox> LocalDelivery<'a, 'o, O> {
    pub(super) const fn new(sessions: &'a mut Sessions, output: &'a mut Output<'o, O>) -> Self {
        Self {
            env: output.env,
            sessions,
            output,
        }
    }
}

impl<'a, 'o, O: Outbox> LocalSender<'a, 'o, O> {
    pub(super) const fn new(
        ospf_restarts_with_hello: &'a mut OspfRestarts,
        fragments: &'a mut Fragments,
        sessions: &'a mut Sessions,
        revalidator: Revalidator<'a>,
        output: &'a mut Output<'o, O>,
    ) -> Self {
        Self {
            env: output.env,
            ospf_restarts_with_hello,
            fragments,
            sessions,
            revalidator,
            output,
        }
    }
}
