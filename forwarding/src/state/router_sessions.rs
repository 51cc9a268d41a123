//! Identifies the sessions that start or end at one of the router's own services.

use session::Session;
use types::{Direction, Giid, Name};

use crate::model::plan::Topology;
use crate::model::tunnel::Tunnel;
use crate::state::punt::PuntService;

/// The local services that open flows, each with the service name that its sessions get. The angle brackets keep these
/// names distinct from those of configured services.
const SESSION_NAMES: [(PuntService, &str); 4] = [
    (PuntService::Dns, "<router-dns>"),
    (PuntService::OutboundClient, "<router>"),
    (PuntService::Linux, "<router-linux>"),
    (PuntService::Hook, "<router-hook>"),
];

/// The service name of the sessions of encrypted tunnel packets.
pub(crate) const TUNNEL_SESSION_NAME: &str = "<router-tunnel>";

/// The sender of a flow that the router itself opens.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LocalFlowOrigin {
    /// The local service that receives the replies.
    pub service: PuntService,
    /// The only interface by which the flow may leave; `None` lets the routes decide.
    pub uplink: Option<Giid>,
}

impl LocalFlowOrigin {
    /// The service name of the sender's sessions; `None` if its service opens no flows.
    pub(crate) fn session_service_name(self) -> Option<Name> {
        let found = SESSION_NAMES.iter().find(|it| it.0 == self.service);
        found.map(|it| Name::from(it.1))
    }
}

pub(crate) fn is_opened_by_router(session: &Session) -> bool {
    session.ingress_interface(Direction::Forward) == Giid::LOCALLY_ORIGINATED
        && !session.is_onward_leg()
}

/// The tunnel whose encrypted packets `session` carries.
pub(crate) fn tunnel_of_session<'a>(
    topology: &'a Topology,
    session: &Session,
) -> Option<Tunnel<'a>> {
    topology.tunnel_with_outer_link(session.ingress_interface(Direction::Forward))
}

pub(crate) fn originating_local_service(session: &Session) -> Option<PuntService> {
    let name = session.service().as_str();
    SESSION_NAMES.iter().find(|it| it.1 == name).map(|it| it.0)
}

/// Whether the destination of `session` is translated to one of the router's addresses.
pub(crate) fn is_redirected(topology: &Topology, session: &Session) -> bool {
    let target = session.key(Direction::Reverse).src;
    target != session.key(Direction::Forward).dst
        && session.svr_state().is_none()
        && topology.is_router_address(target.ip)
}
