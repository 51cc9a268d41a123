//! DNS messages on a stream, and DNS over TLS (RFC 7858).

use std::io;
use std::sync::Arc;

use anyhow::Result;
use config::valid::{DnsTlsServer, name_and_parent_domains};
use hickory_proto::op::Message;
use rustls::CertificateError;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::time_provider::TimeProvider;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Writes a DNS message with its length (RFC 1035 §4.2.2).
pub async fn write_message(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &[u8],
) -> io::Result<()> {
    let len = u16::try_from(message.len())
        .map_err(io::Error::other)?
        .to_be_bytes();
    stream
        .write_all(&[len.as_slice(), message].concat())
        .await?;
    stream.flush().await
}

/// Reads a DNS message that follows its length.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Whether `query` asks for a name in one of `domains`.
pub fn is_query_within(query: &[u8], domains: &[String]) -> bool {
    let name = Message::from_vec(query)
        .ok()
        .and_then(|it| Some(it.queries.first()?.name.to_lowercase().to_ascii()));
    name.is_some_and(|name| {
        name_and_parent_domains(name.trim_end_matches('.'))
            .any(|it| domains.iter().any(|domain| domain == it))
    })
}

#[derive(Debug)]
struct FixedTime(UnixTime);

impl TimeProvider for FixedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.0)
    }
}

/// Starts TLS with `server` on a stream from `connect`.
///
/// With `distrusts_clock`, a certificate that is not valid now is checked as of a time at which it is.
pub async fn connect_tls<F: Future<Output = io::Result<TcpStream>>>(
    server: &DnsTlsServer,
    distrusts_clock: bool,
    connect: impl Fn() -> F,
) -> Result<TlsStream<TcpStream>> {
    let name = server
        .host_name
        .as_ref()
        .map_or(Ok(server.address.into()), |it| {
            ServerName::try_from(it.clone())
        })?;
    let start = |settings| async {
        let stream = connect().await?;
        stream.set_nodelay(true)?;
        TlsConnector::from(settings)
            .connect(name.clone(), stream)
            .await
    };
    let mut settings = crate::tls_client(&server.authorities).await?;
    let result = start(Arc::clone(&settings)).await;
    let cause = result
        .as_ref()
        .err()
        .and_then(|it| it.get_ref()?.downcast_ref())
        .filter(|_| distrusts_clock);
    let Some(rustls::Error::InvalidCertificate(
        CertificateError::ExpiredContext {
            not_after: time, ..
        }
        | CertificateError::NotValidYetContext {
            not_before: time, ..
        },
    )) = cause
    else {
        return Ok(result?);
    };
    Arc::make_mut(&mut settings).time_provider = Arc::new(FixedTime(*time));
    Ok(start(settings).await?)
}
