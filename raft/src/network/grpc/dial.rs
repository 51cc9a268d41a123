//! Opens one connection: TCP, TLS if configured, then HTTP/2.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::Endpoint;

use super::cancellable::Cancellable;
use super::channel::{Channel, PING_TIMEOUT};
use super::link_failure::wait_for_link_failure;
use super::tls::TlsContext;
use crate::network::tls_files;
use crate::peers::local::LocalState;
use crate::plan::Member;

/// The TCP connect timeout, after which the next address is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(150);
/// `TCP_USER_TIMEOUT` for a member with several addresses. The kernel retransmits after about 200 ms, and closes the
/// connection if that stays unacknowledged for this long. HA heartbeats detect a failed link much sooner, but do not
/// run before the first configuration. A member that stops reading for this long also loses its connection, as it would
/// through pings.
const TCP_USER_TIMEOUT: Duration = Duration::from_millis(100);

pub(crate) async fn dial(
    local: &Arc<LocalState>,
    member: &Member,
    address: SocketAddr,
    tls: Option<&TlsContext>,
) -> Result<Channel, Status> {
    let connect = CONNECT_TIMEOUT + 2 * local.timing.max_member_rtt;
    let connecting = async {
        let member_ips = member.addresses.iter().map(SocketAddr::ip).collect();
        let failed = wait_for_link_failure(address.ip(), member_ips, local);
        let opened = if let Some(tls) = tls {
            let stream = connect_tls(local, member, address, tls).await?;
            Channel::open(local, member, Cancellable::new(stream, failed)).await
        } else {
            let stream = connect_tcp(local, address, member.addresses.len()).await?;
            Channel::open(local, member, Cancellable::new(stream, failed)).await
        };
        opened.map_err(io::Error::other)
    };
    // Allow twice the TCP connect timeout, to cover the TLS and HTTP/2 handshakes.
    match tokio::time::timeout(2 * connect, connecting.boxed()).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => {
            // A TLS error (another cluster's certificate, a wrong clock, no TLS) needs an operator, and would otherwise
            // look like a member that is down.
            if let Some(reason) = tls_rejection_reason(&error) {
                local.record_rpc_rejection(member.id, &reason);
            }
            Err(unavailable_status(address, &root_cause_message(&error)))
        }
        Err(_) => Err(unavailable_status(address, "no answer")),
    }
}

/// Opens a TLS connection to `address` for a join request, and verifies that the server's certificate is for `name`.
pub(super) async fn dial_for_join(
    address: SocketAddr,
    connector: TlsConnector,
    name: ServerName<'static>,
    timeout: Duration,
) -> Result<tonic::transport::Channel, Status> {
    let connect = tower::service_fn(move |_uri| {
        let (connector, name) = (connector.clone(), name.clone());
        async move {
            let stream = TcpStream::connect(address).await?;
            connector.connect(name, stream).await.map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| unavailable_status(address, &error.to_string()))?
        .http2_keep_alive_interval(PING_TIMEOUT)
        .keep_alive_timeout(PING_TIMEOUT);
    let connecting = endpoint.connect_with_connector(connect);
    match tokio::time::timeout(timeout, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        // The caller adds the address to the error message.
        Ok(Err(error)) => Err(Status::unavailable(
            tls_rejection_reason(&error).unwrap_or_else(|| root_cause_message(&error)),
        )),
        Err(_) => Err(Status::unavailable("no answer")),
    }
}

/// Opens a TCP connection to `address`. If the member has more than one address, sets `TCP_USER_TIMEOUT` for a fast
/// failover.
async fn connect_tcp(
    local: &LocalState,
    address: SocketAddr,
    address_count: usize,
) -> io::Result<TcpStream> {
    let connect = CONNECT_TIMEOUT + 2 * local.timing.max_member_rtt;
    let stream = tokio::time::timeout(connect, TcpStream::connect(address))
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    if address_count > 1 {
        let timeout = TCP_USER_TIMEOUT + 2 * local.timing.max_member_rtt;
        let millis = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        setsockopt(&stream, sockopt::TcpUserTimeout, &millis)?;
    }
    Ok(stream)
}

/// Opens a TLS connection to `member`, and verifies its certificate by name, by issuer and against the committed member
/// list.
async fn connect_tls(
    local: &LocalState,
    member: &Member,
    address: SocketAddr,
    tls: &TlsContext,
) -> io::Result<TlsStream<TcpStream>> {
    let name = tls
        .server_name(&member.name)
        .ok_or_else(|| io::Error::other("the member name is not valid in a certificate"))?;
    let stream = connect_tcp(local, address, member.addresses.len()).await?;
    let stream = tls.connector().connect(name, stream).await?;
    let presented = stream.get_ref().1.peer_certificates().unwrap_or_default();
    tls.check_member_certificate(local, member, presented)
        .map_err(|failure| io::Error::new(io::ErrorKind::PermissionDenied, failure.to_string()))?;
    Ok(stream)
}

/// The TLS error among the sources of `error`, if any, as a message that is always the same for the same cause.
pub(crate) fn tls_rejection_reason(error: &(dyn Error + 'static)) -> Option<String> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let wrapped = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        if let Some(refused) = wrapped.and_then(|inner| inner.downcast_ref()) {
            return Some(describe_tls_error(refused));
        }
        if wrapped.is_some_and(|inner| inner.to_string().contains(super::tls::RESTORE_MISMATCH)) {
            return Some(super::tls::RESTORE_MISMATCH.to_owned());
        }
        cause = error.source();
    }
    None
}

fn describe_tls_error(refused: &rustls::Error) -> String {
    if let rustls::Error::InvalidCertificate(reason) = refused
        && let Some(what) = tls_files::validity_error_message(reason)
    {
        return format!("{what}: check the clocks of both machines");
    }
    if let rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) = refused {
        return "its certificate is from another cluster's CA: check the addresses of its [[member]] \
         in node.toml, or join this machine to that cluster with a token"
            .to_owned();
    }
    if let rustls::Error::AlertReceived(AlertDescription::CertificateExpired) = refused {
        return "it rejects this member's certificate as expired or not yet valid: check the clocks \
         of both machines"
            .to_owned();
    }
    if let rustls::Error::AlertReceived(alert) = refused {
        return format!(
            "it refuses this member's certificate ({alert:?}): one of the two members belongs \
             to another cluster or was replaced"
        );
    }
    if let rustls::Error::InvalidMessage(_) = refused {
        return "it does not use TLS: check whether it is configured with insecure-lab".to_owned();
    }
    let reason = identity::explain_tls_error(refused);
    format!("its certificate is refused: {reason}")
}

fn unavailable_status(address: SocketAddr, reason: &str) -> Status {
    Status::unavailable(format!("{address}: {reason}"))
}

/// The message of the innermost source of `error`. The transport wraps errors several times, and only the innermost is
/// specific.
fn root_cause_message(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    // A TLS error is wrapped in an I/O error, and must be unwrapped for a readable message.
    let wrapped = innermost.downcast_ref::<io::Error>();
    let cause = wrapped.and_then(io::Error::get_ref);
    match cause.and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(error) => identity::explain_tls_error(error),
        None => innermost.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::socket::getsockopt;
    use tokio::net::TcpListener;
    use types::NodeId;

    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    /// Without HA heartbeats, only this kernel timeout closes a connection on a link that has failed silently.
    #[tokio::test]
    async fn tcp_user_timeout_is_set_only_if_the_member_has_several_addresses() {
        let local = pair_with_witness(NodeId(1));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (member_ips, expected) in [(1, 0), (2, 100)] {
            let stream = connect_tcp(&local, address, member_ips).await.unwrap();
            let timeout = getsockopt(&stream, sockopt::TcpUserTimeout).unwrap();
            assert_eq!(timeout, expected, "{member_ips} ways");
        }
    }
}
