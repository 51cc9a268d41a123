//! Decides in which form a path carries a session.

use session::table::Session;
use svr::waypoint::is_virtual;
use types::{FlowKey, Name};
use wire::svr::Capabilities;

use super::Peering;
use crate::peers::PathSnapshot;
use crate::state::outbox::Outbox;

/// The form in which a session's packets travel between two routers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Carriage {
    /// Each packet is only translated to the session's waypoints.
    Translated,
    /// Each packet is encrypted, and sent in UDP between the session's waypoints.
    Encrypted,
    /// Each packet is encrypted, and sent in the UDP flow of the path's hellos.
    Multiplexed,
}

/// Why a session must be encrypted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum EncryptionReason {
    /// Its service has a `security`.
    Service,
    /// It is encrypted with the path's keys: because of its service, or because it has been on a path that could not
    /// translate it. A session never returns to translation.
    Tunnel,
    /// It is tunnelled if the path's peer has a key pair.
    KeyPair,
}

impl<O: Outbox> Peering<'_, '_, O> {
    /// The form in which `path` carries a session whose hosts have the flow key `context`; `None` if it cannot.
    pub(super) fn carriage_on_path(
        &self,
        path: &PathSnapshot,
        context: &FlowKey,
        encryption: Option<EncryptionReason>,
    ) -> Option<Carriage> {
        let encryption = if encryption == Some(EncryptionReason::KeyPair) {
            let has_key_pair = path.plan.security.uses_key_pair();
            has_key_pair.then_some(EncryptionReason::Tunnel)
        } else {
            encryption
        };
        // The datagrams may be replies of an encrypted session that this router has lost.
        let may_be_secret = encryption.is_none()
            && context.protocol == types::Protocol::UDP
            && self.env.decider().is_from_encrypted_server(context);
        let needs_multiplexing = encryption == Some(EncryptionReason::Tunnel)
            || may_be_secret && self.env.may_peers_resend_sessions()
            || may_be_secret && path.state.capabilities == Capabilities::default()
            || path.plan.local_ip.is_ipv4() != context.dst.ip.is_ipv4();
        // A NAT in front of the initiator passes translated sessions, which can use the fast path.
        let prefers_multiplexing =
            path.state.peer_is_outbound_only || encryption.is_some() && path.is_outbound_only();
        if (needs_multiplexing || prefers_multiplexing || may_be_secret)
            && path.state.capabilities.has(Capabilities::MULTIPLEXING)
        {
            Some(Carriage::Multiplexed)
        } else if needs_multiplexing {
            None
        } else if encryption.is_some() {
            let is_supported = path.state.peer_may_support_encryption();
            is_supported.then_some(Carriage::Encrypted)
        } else {
            Some(Carriage::Translated)
        }
    }

    /// Why `session` must be encrypted; `None` if it need not be.
    pub(super) fn encryption_reason(&self, session: &Session) -> Option<EncryptionReason> {
        self.encryption_of_service(session.service(), session.is_encrypted())
    }

    /// Why a session of `service` must be encrypted. `was_encrypted` says whether its packets have been so far.
    pub(super) fn encryption_of_service(
        &self,
        service: &Name,
        was_encrypted: bool,
    ) -> Option<EncryptionReason> {
        let plan = &self.env.topology.plan.svr_peers;
        if self.is_encrypted_service(service) {
            Some(EncryptionReason::Service)
        } else if was_encrypted || plan.tunnelled_services.contains(service) {
            Some(EncryptionReason::Tunnel)
        } else {
            let is_listed = plan.key_pair_services.contains(service);
            is_listed.then_some(EncryptionReason::KeyPair)
        }
    }

    /// Whether `peer` must tunnel its sessions of `service`. Before cluster version 18 it need not, so that the sites can
    /// be upgraded in any order.
    pub(super) fn must_peer_tunnel(&self, peer: &Name, service: &Name) -> bool {
        self.env.shared.has_cluster_version_18()
            && match self.encryption_of_service(service, false) {
                Some(EncryptionReason::Tunnel) => true,
                Some(EncryptionReason::KeyPair) => self.is_key_pair_peer(peer),
                Some(EncryptionReason::Service) | None => false,
            }
    }

    /// Whether `session` needs new waypoints on its own `path`, because of what the peer has announced since the session
    /// chose its form.
    pub(super) fn needs_other_carriage(&self, session: &Session, path: &PathSnapshot) -> bool {
        let capabilities = path.state.capabilities;
        if is_multiplexed_session(session) {
            return capabilities != Capabilities::default()
                && !capabilities.has(Capabilities::MULTIPLEXING);
        }
        let encryption = self.encryption_reason(session);
        self.carriage_on_path(path, &session.original_key(), encryption)
            == Some(Carriage::Multiplexed)
    }
}

/// Whether `session` is a peer session that travels in the UDP flow of its path's hellos.
pub(super) fn is_multiplexed_session(session: &Session) -> bool {
    let state = session.svr_state();
    state.is_some_and(|it| is_virtual(session.svr_waypoints(it.peering.end).own.ip))
}
