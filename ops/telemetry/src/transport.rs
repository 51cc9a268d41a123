//! Sends a request to a collector over OTLP/HTTP or OTLP/gRPC. Requests are seconds apart, so each opens its
//! own connection and never meets a stale one.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;

use crate::{Signal, otlp};

/// For all of it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const LARGEST_RESPONSE: usize = 64 << 10;
/// Five times all that Debian trusts.
const LARGEST_CA_FILE: u64 = 1 << 20;

type Failed = Box<dyn Error + Send + Sync>;

/// The destination of exported telemetry.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Collector {
    /// `http://` or `https://`, a host, and perhaps a port.
    pub endpoint: String,
    /// Else protobuf over HTTP/1.1.
    pub is_grpc: bool,
    /// The authorities that are believed about it, as PEM.
    pub ca_file: String,
}

/// The result of an export request.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    /// All but so many items.
    Taken(u64),
    /// It would be refused again: why.
    Refused(String),
    /// It may do better later: why, and when the collector wants it.
    Failed(String, Option<Duration>),
}

impl Collector {
    pub(crate) async fn send(&self, signal: Signal, body: Vec<u8>) -> Outcome {
        match tokio::time::timeout(REQUEST_TIMEOUT, self.request(signal, body)).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => Outcome::Failed(error.to_string(), None),
            Err(_) => Outcome::Failed(format!("no answer within {REQUEST_TIMEOUT:?}"), None),
        }
    }

    async fn request(&self, signal: Signal, body: Vec<u8>) -> Result<Outcome, Failed> {
        let uri: Uri = self.endpoint.parse()?;
        let (is_tls, authority) = (
            uri.scheme_str() == Some("https"),
            uri.authority().ok_or("the endpoint has no host")?,
        );
        let host = authority.host().trim_matches(['[', ']']);
        let request = if self.is_grpc {
            let service = match signal {
                Signal::Traces => "trace.v1.TraceService",
                Signal::Logs => "logs.v1.LogsService",
                Signal::Metrics => "metrics.v1.MetricsService",
            };
            let framed = [&[0][..], &u32::try_from(body.len())?.to_be_bytes(), &body].concat();
            let request = Request::post(format!(
                "{}/opentelemetry.proto.collector.{service}/Export",
                self.endpoint
            ));
            request
                .header("content-type", "application/grpc")
                .header("te", "trailers")
                .body(Full::from(framed))?
        } else {
            let request = Request::post(format!("/v1/{}", signal.as_str()))
                .header("host", authority.as_str());
            request
                .header("content-type", "application/x-protobuf")
                .body(Full::from(body))?
        };
        let stream = TcpStream::connect((
            host,
            uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }),
        ))
        .await?;
        stream.set_nodelay(true)?;
        if is_tls {
            let name = ServerName::try_from(host.to_owned())?;
            self.exchange(self.tls().await?.connect(name, stream).await?, request)
                .await
        } else {
            self.exchange(stream, request).await
        }
    }

    async fn tls(&self) -> Result<tokio_rustls::TlsConnector, Failed> {
        let pem = authorities(&self.ca_file)
            .await
            .map_err(|error| format!("{}: {error}", self.ca_file))?;
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
        let builder = rustls::ClientConfig::builder_with_provider(Arc::new(
            rustls::crypto::ring::default_provider(),
        ));
        let mut config = builder
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![if self.is_grpc { "h2" } else { "http/1.1" }.into()];
        Ok(Arc::new(config).into())
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        request: Request<Full<Bytes>>,
    ) -> Result<Outcome, Failed> {
        let stream = TokioIo::new(stream);
        if self.is_grpc {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            beside(connection, async {
                self.read(sender.send_request(request).await?).await
            })
            .await
        } else {
            let (mut sender, connection) = http1::handshake(stream).await?;
            beside(connection, async {
                self.read(sender.send_request(request).await?).await
            })
            .await
        }
    }

    async fn read(&self, response: Response<hyper::body::Incoming>) -> Result<Outcome, Failed> {
        let (mut head, body) = response.into_parts();
        // Its status says enough, however long its excuse is.
        let body = Limited::new(body, LARGEST_RESPONSE)
            .collect()
            .await
            .unwrap_or_default();
        head.headers
            .extend(body.trailers().cloned().unwrap_or_default());
        Ok(judge(
            self.is_grpc,
            head.status,
            &head.headers,
            &body.to_bytes(),
        ))
    }
}

/// `work`, while `connection` is driven; that ends when the work has, or fails it.
async fn beside<T>(connection: impl Future, work: impl Future<Output = T>) -> T {
    let driven = async {
        connection.await;
        std::future::pending().await
    };
    // Cancel safe: the connection is of no more use.
    tokio::select! {
        done = work => done,
        never = driven => never,
    }
}

/// OTLP's specification, "Failures": which answers are worth another try.
fn judge(is_grpc: bool, status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Outcome {
    let number = |name| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
    match (status.as_u16(), number("grpc-status").filter(|_| is_grpc)) {
        (200..300, None) if is_grpc => Outcome::Failed("the response is not gRPC".to_owned(), None),
        (200..300, None) => Outcome::Taken(otlp::rejected(body)),
        (_, Some(0)) => Outcome::Taken(otlp::rejected(body.get(5..).unwrap_or_default())),
        (_, Some(code @ (1 | 4 | 8 | 10 | 11 | 14 | 15))) => {
            Outcome::Failed(format!("received gRPC status {code}"), None)
        }
        (_, Some(code)) => Outcome::Refused(format!("received gRPC status {code}")),
        (429 | 502..=504, None) => Outcome::Failed(
            format!("received HTTP status {status}"),
            number("retry-after").map(Duration::from_secs),
        ),
        (_, None) => Outcome::Refused(format!("received HTTP status {status}")),
    }
}

/// The name comes from the configuration, which both nodes have: a pipe or a device there must not cost them a thread or their memory.
async fn authorities(file: &str) -> Result<Vec<u8>, Failed> {
    let found = tokio::fs::metadata(file).await?;
    if !found.is_file() || found.len() > LARGEST_CA_FILE {
        return Err(format!("not a regular file of at most {LARGEST_CA_FILE} bytes").into());
    }
    let (file, mut pem) = (tokio::fs::File::open(file).await?, Vec::new());
    file.take(LARGEST_CA_FILE).read_to_end(&mut pem).await?;
    Ok(pem)
}
