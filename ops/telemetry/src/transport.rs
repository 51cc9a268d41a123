//! Sends a request over OTLP/HTTP or OTLP/gRPC. Each request opens a new connection, because a failover can break an
//! existing one.

use std::error::Error;
use std::io::Write as _;
use std::time::SystemTime;

use bytes::Bytes;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::response::{self, ExportOutcome};
use crate::{Collector, tls};

const MAX_RESPONSE_BYTES: usize = 64 << 10;
const MAX_ERROR_MESSAGE_CHARS: usize = 300;
/// The minimum length of a word from a request header that is masked as a secret in the collector's error messages.
/// Shorter words also occur in ordinary text, so masking them would garble the messages.
const MIN_MASKED_SECRET_BYTES: usize = 4;

type TransportError = Box<dyn Error + Send + Sync>;

impl Collector {
    pub(crate) async fn send(&self, body: Vec<u8>, now: SystemTime) -> ExportOutcome {
        let classify = if self.is_grpc {
            response::classify_grpc
        } else {
            response::classify_http
        };
        match tokio::time::timeout(self.timeout, Box::pin(self.post(body))).await {
            Ok(Ok(reply)) => classify(reply.status(), reply.headers(), reply.body(), now),
            Ok(Err(error)) => {
                let cause = error.source().map(|it| format!(": {it}"));
                ExportOutcome::Retry(format!("{error}{}", cause.unwrap_or_default()), None)
            }
            Err(_) => ExportOutcome::Retry(format!("no answer within {:?}", self.timeout), None),
        }
    }

    /// Makes the collector's `message` one short line without the credentials that it may quote.
    pub(crate) fn sanitize_message(&self, message: &str) -> String {
        let values = self.headers.values().filter_map(|it| it.to_str().ok());
        let secrets = values
            .flat_map(str::split_whitespace)
            .filter(|it| it.len() >= MIN_MASKED_SECRET_BYTES);
        let masked = secrets.fold(message.replace(char::is_control, " "), |text, secret| {
            text.replace(secret, "***")
        });
        masked.chars().take(MAX_ERROR_MESSAGE_CHARS).collect()
    }

    async fn post(&self, mut body: Vec<u8>) -> Result<Response<Bytes>, TransportError> {
        let uri: Uri = self.url.parse()?;
        let is_tls = uri.scheme_str() == Some("https");
        let host = uri.host().ok_or("the endpoint has no host")?;
        let host = host.trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        if self.gzip {
            body = tokio::task::spawn_blocking(move || gzip(&body)).await??;
        }
        let request = self.build_request(&uri, body)?;
        if is_tls {
            let name = ServerName::try_from(host.to_owned())?;
            let connector = tls::collector_connector(self).await?;
            let stream = connector.connect(name, stream).await?;
            self.send_over_stream(stream, request).await
        } else {
            self.send_over_stream(stream, request).await
        }
    }

    fn build_request(
        &self,
        uri: &Uri,
        mut body: Vec<u8>,
    ) -> Result<Request<Full<Bytes>>, TransportError> {
        let (mut builder, encoding) = if self.is_grpc {
            let length = u32::try_from(body.len())?.to_be_bytes();
            body = [&[u8::from(self.gzip)][..], &length, &body].concat();
            let builder = Request::post(uri).header("content-type", "application/grpc");
            (builder.header("te", "trailers"), "grpc-encoding")
        } else {
            let authority = uri.authority().ok_or("the endpoint has no host")?;
            let builder =
                Request::post(uri.path()).header("content-type", "application/x-protobuf");
            let builder = builder.header("host", authority.as_str());
            (builder, "content-encoding")
        };
        if self.gzip {
            builder = builder.header(encoding, "gzip");
        }
        let mut request = builder
            .header("user-agent", concat!("tandem/", env!("CARGO_PKG_VERSION")))
            .body(Full::from(body))?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }

    async fn send_over_stream(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, TransportError> {
        let stream = TokioIo::new(stream);
        if self.is_grpc {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            let exchange = async {
                let response = sender.send_request(request).await?;
                self.read_response(response).await
            };
            drive_connection(connection, exchange).await
        } else {
            let (mut sender, connection) = http1::handshake(stream).await?;
            let exchange = async {
                let response = sender.send_request(request).await?;
                self.read_response(response).await
            };
            drive_connection(connection, exchange).await
        }
    }

    /// Reads the body of the collector's `response`, decompresses it if needed, and adds the trailers to the headers.
    async fn read_response(
        &self,
        response: Response<hyper::body::Incoming>,
    ) -> Result<Response<Bytes>, TransportError> {
        let (mut head, body) = response.into_parts();
        // The status suffices if the body is too long.
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let body = body.unwrap_or_default();
        head.headers
            .extend(body.trailers().cloned().unwrap_or_default());
        let mut body = body.to_bytes();
        // A gRPC server may answer in the request's encoding.
        if self.is_grpc
            && let Some((prefix @ [1, ..], compressed)) = body.split_first_chunk::<5>()
        {
            let message = gunzip(compressed).unwrap_or_default();
            body = [prefix.as_slice(), &message].concat().into();
        }
        Ok(Response::from_parts(head, body))
    }
}

fn gzip(body: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(body)?;
    encoder.finish()
}

fn gunzip(compressed: &[u8]) -> std::io::Result<Vec<u8>> {
    use std::io::Read as _;
    let mut body = Vec::new();
    flate2::read::GzDecoder::new(compressed)
        .take(MAX_RESPONSE_BYTES as u64)
        .read_to_end(&mut body)?;
    Ok(body)
}

/// Polls the HTTP `connection` until `work` completes. A connection error makes `work` fail.
async fn drive_connection<T>(connection: impl Future, work: impl Future<Output = T>) -> T {
    let driven = async {
        connection.await;
        std::future::pending().await
    };
    // Cancel safe: the connection is not reused.
    tokio::select! {
        done = work => done,
        never = driven => never,
    }
}
