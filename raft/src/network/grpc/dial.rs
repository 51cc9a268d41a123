//! Opens one connection: TCP, TLS if configured, then HTTP/2.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use types::NodeId;

use super::cancellable::Cancellable;
use super::link_failure::dies;
use super::peer::{CONNECTION_WINDOW, STREAM_WINDOW};
use super::tls::Tls;
use crate::network::tls_files;
use crate::peers::local::Local;
use crate::plan::{Member, MemberKind};

/// A connection that is not up by then is tried at the next address.
const CONNECT: Duration = Duration::from_millis(150);
/// A connection without an answer for that long is dead: a link may fail without a word.
const KEEP_ALIVE: Duration = Duration::from_millis(300);
/// Between two pings on a connection to a node: where its way died between a question and the answer, there is nothing else
/// on it that could go unacknowledged.
const PING: Duration = Duration::from_millis(100);
/// The same, where a witness is at one end: it has to be cheap, and nobody's packets wait for it.
const PING_QUIETLY: Duration = Duration::from_secs(2);
/// On one of several ways, what the other kernel has not acknowledged is sent again (after some 200 ms); if that is not
/// acknowledged for so long either, the way is dead, and the connection with it. Heartbeats notice it far sooner, but there are
/// none before the first configuration. A member that takes nothing in for as long loses its connection too, which pings would
/// end no later.
const UNACKNOWLEDGED: Duration = Duration::from_millis(100);

/// Connects to `member` at `address`.
pub(super) async fn dial(
    local: &Arc<Local>,
    member: &Member,
    address: SocketAddr,
    tls: Option<&Tls>,
) -> Result<Channel, Status> {
    let connect = CONNECT + 2 * local.timing.rtt;
    let quiet = local.is_witness() || member.kind == MemberKind::Witness;
    let endpoint = endpoint(address)?
        .connect_timeout(2 * connect)
        .keep_alive_timeout(KEEP_ALIVE + 2 * local.timing.rtt)
        .http2_keep_alive_interval(if quiet { PING_QUIETLY } else { PING });
    let connecting = async {
        let local = Arc::clone(local);
        let ways: Vec<_> = member.addresses.iter().map(SocketAddr::ip).collect();
        match tls {
            None => {
                let connector = tower::service_fn(move |_uri| {
                    let (local, ways) = (Arc::clone(&local), ways.clone());
                    async move {
                        let stream = reach(&local, address, ways.len()).await?;
                        let stream = Cancellable::new(stream, dies(address.ip(), ways, &local));
                        Ok::<_, io::Error>(TokioIo::new(stream))
                    }
                });
                endpoint.connect_with_connector(connector).await
            }
            Some(tls) => {
                let (member, tls) = (member.clone(), tls.clone());
                let connector = tower::service_fn(move |_uri| {
                    let (local, member, tls) = (Arc::clone(&local), member.clone(), tls.clone());
                    let ways = ways.clone();
                    async move {
                        let stream = secured(&local, &member, address, &tls).await?;
                        let stream = Cancellable::new(stream, dies(address.ip(), ways, &local));
                        Ok::<_, io::Error>(TokioIo::new(stream))
                    }
                });
                endpoint.connect_with_connector(connector).await
            }
        }
    };
    // Twice the time of the TCP connection, for the handshakes of TLS and HTTP/2.
    match tokio::time::timeout(2 * connect, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => {
            note_refusal(local, member.id, &error);
            Err(unavailable(address, &deepest(&error)))
        }
        Err(_) => Err(unavailable(address, "no answer")),
    }
}

/// Connects to whoever is at `address` and shows itself as `name`, with the patience that a person has.
pub(super) async fn dial_once(
    address: SocketAddr,
    connector: TlsConnector,
    name: ServerName<'static>,
    patience: Duration,
) -> Result<Channel, Status> {
    let connect = tower::service_fn(move |_uri| {
        let (connector, name) = (connector.clone(), name.clone());
        async move {
            let stream = TcpStream::connect(address).await?;
            connector.connect(name, stream).await.map(TokioIo::new)
        }
    });
    let endpoint = endpoint(address)?;
    let connecting = endpoint.connect_with_connector(connect);
    match tokio::time::timeout(patience, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        // Whoever asks says at which address.
        Ok(Err(error)) => Err(Status::unavailable(
            refusal(&error).unwrap_or_else(|| deepest(&error)),
        )),
        Err(_) => Err(Status::unavailable("no answer")),
    }
}

fn endpoint(address: SocketAddr) -> Result<Endpoint, Status> {
    Ok(Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| unavailable(address, &error.to_string()))?
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW))
}

/// A stream to `address`, which is one of as many `ways` to the same member.
async fn reach(local: &Local, address: SocketAddr, ways: usize) -> io::Result<TcpStream> {
    let connect = CONNECT + 2 * local.timing.rtt;
    let stream = tokio::time::timeout(connect, TcpStream::connect(address))
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    if ways > 1 {
        let patience = UNACKNOWLEDGED + 2 * local.timing.rtt;
        let millis = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        setsockopt(&stream, sockopt::TcpUserTimeout, &millis)?;
    }
    Ok(stream)
}

/// A connection whose other end is `member`: by the name in its certificate, by who signed it, and by
/// what the members have agreed on.
async fn secured(
    local: &Local,
    member: &Member,
    address: SocketAddr,
    tls: &Tls,
) -> io::Result<TlsStream<TcpStream>> {
    let name = tls
        .server_name(&member.name)
        .ok_or_else(|| io::Error::other("the member name is not valid in a certificate"))?;
    let stream = reach(local, address, member.addresses.len()).await?;
    let connected = tls.connector().connect(name, stream).await;
    let stream = connected?;
    let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
    tls.check_member(local, member, shown)
        .map_err(|failure| io::Error::new(io::ErrorKind::PermissionDenied, failure.to_string()))?;
    Ok(stream)
}

/// What TLS objects to looks like a member that is off, and never passes by itself: another cluster's certificate, a
/// clock that is wrong, or no certificates at all.
fn note_refusal(local: &Local, member: NodeId, error: &(dyn Error + 'static)) {
    if let Some(reason) = refusal(error) {
        local.note_rejection(member, &reason);
    }
}

/// The words of TLS in a failed connection, the same each time for the same reason.
pub(crate) fn refusal(error: &(dyn Error + 'static)) -> Option<String> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let wrapped = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        if let Some(refused) = wrapped.and_then(|inner| inner.downcast_ref()) {
            return Some(words(refused));
        }
        cause = error.source();
    }
    None
}

fn words(refused: &rustls::Error) -> String {
    if let rustls::Error::InvalidCertificate(reason) = refused
        && let Some(what) = tls_files::about_dates(reason)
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
    format!("its certificate is refused: {}", identity::explain(refused))
}

fn unavailable(address: SocketAddr, reason: &str) -> Status {
    Status::unavailable(format!("{address}: {reason}"))
}

/// The transport wraps its causes several times; the innermost is the one that says something.
fn deepest(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    // What TLS objects to comes inside of an I/O error, and only its own kinds have words of their own.
    let wrapped = innermost.downcast_ref::<io::Error>();
    let cause = wrapped.and_then(io::Error::get_ref);
    match cause.and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(error) => identity::explain(error),
        None => innermost.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::socket::getsockopt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    /// How long the kernel waits before it gives up is all that ends a connection on a way that has gone silent, while
    /// there are no heartbeats.
    #[tokio::test]
    async fn a_connection_gives_up_soon_where_there_is_another_way() {
        let local = pair_with_witness(NodeId(1));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (ways, expected) in [(1, 0), (2, 100)] {
            let stream = reach(&local, address, ways).await.unwrap();
            let patience = getsockopt(&stream, sockopt::TcpUserTimeout).unwrap();
            assert_eq!(patience, expected, "{ways} ways");
        }
    }
}
