//! Keeps a listener on each address that the member list has for this member.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::stream::{self, AbortHandle, BoxStream, SelectAll};
use futures::{Stream, StreamExt as _};
use raft_state::CertificateStatus;
use runtime::watch;
use tokio::net::TcpListener;

use super::connection_limits::{AdmittedStream, ConnectionLimiter};
use super::sockets::listen;
use crate::network::grpc::tls::{TlsContext, certificate_record};
use crate::peers::local::LocalState;
use crate::peers::roster::MemberListSnapshot;

struct Listeners {
    local: Arc<LocalState>,
    tls: Option<TlsContext>,
    limiter: Arc<ConnectionLimiter>,
    members: watch::Receiver<MemberListSnapshot>,
    /// This member's addresses in the last committed list.
    listed: Vec<SocketAddr>,
    open: BTreeMap<SocketAddr, AbortHandle>,
    connections: SelectAll<BoxStream<'static, io::Result<AdmittedStream>>>,
}

/// The connections to `initial`, and to the addresses that this member is given later.
pub(super) fn incoming(
    local: Arc<LocalState>,
    tls: Option<TlsContext>,
    limiter: Arc<ConnectionLimiter>,
    initial: Vec<TcpListener>,
) -> impl Stream<Item = io::Result<AdmittedStream>> + Send {
    let mut listeners = Listeners {
        members: local.member_list.watch(),
        local,
        tls,
        limiter,
        listed: Vec::new(),
        open: BTreeMap::new(),
        connections: SelectAll::new(),
    };
    for listener in initial {
        listeners.add(listener);
    }
    stream::unfold(listeners, |mut listeners| async move {
        loop {
            listeners.follow_member_list();
            // Cancel safe: a stream keeps its state.
            tokio::select! {
                biased;
                Some(connection) = listeners.connections.next() => return Some((connection, listeners)),
                changed = listeners.members.changed() => changed.ok()?,
            }
        }
    })
}

impl Listeners {
    fn add(&mut self, listener: TcpListener) {
        let address = listener.local_addr();
        let (connections, handle) = stream::abortable(Arc::clone(&self.limiter).incoming(listener));
        self.connections.push(connections.boxed());
        self.open.extend(address.ok().map(|it| (it, handle)));
    }

    /// `None` until a list is committed, and after another machine has replaced this one.
    fn committed_addresses(&self) -> Option<Vec<SocketAddr>> {
        let (view, id) = (self.local.member_list.current(), self.local.member.id);
        let certificate = certificate_record(self.tls.as_ref()?.current().certificate());
        let record = view.committed_list().get(id)?;
        (view.certificate_status(id, certificate) == CertificateStatus::Known)
            .then(|| record.addresses.clone())
    }

    fn follow_member_list(&mut self) {
        let Some(wanted) = self.committed_addresses().filter(|it| *it != self.listed) else {
            return;
        };
        let before = std::mem::replace(&mut self.listed, wanted.clone());
        for address in before.iter().filter(|it| !wanted.contains(it)) {
            if let Some(listener) = self.open.remove(address) {
                listener.abort();
            }
        }
        // The initial listeners stand for the addresses in node.toml.
        let known = if before.is_empty() {
            self.local.member.addresses.clone()
        } else {
            before
        };
        for address in wanted.into_iter().filter(|it| !known.contains(it)) {
            if self.open.contains_key(&address) {
                continue;
            }
            match listen(address) {
                Ok(listener) => self.add(listener),
                Err(error) => {
                    tracing::error!(%address, %error, "cannot listen on this member's new address");
                }
            }
        }
    }
}
