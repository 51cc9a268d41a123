//! Sends one HTTP/1.1 request on a connection of its own. It follows no redirect.

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use config::valid::{Der, Secret};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
pub use hyper::{Request, Response};
use hyper::{header, http::request::Builder};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use crate::{Network, connect, start_tls};

const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Drives a connection, and closes it when it is dropped.
pub type Connection = JoinSet<hyper::Result<()>>;

/// Sends `request` to the server of its URL, and returns the response before its body has arrived.
pub async fn open(
    network: &dyn Network,
    authorities: &[Der],
    request: Request<Bytes>,
) -> Result<(Response<Incoming>, Connection)> {
    let uri = request.uri();
    let is_tls = uri.scheme_str() == Some("https");
    let host = uri
        .host()
        .context("the URL has no host")?
        .trim_matches(['[', ']']);
    let stream = connect(
        network,
        host,
        uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }),
    )
    .await?;
    if is_tls {
        let stream = start_tls(stream, host, authorities).await?;
        send_on(stream, request).await
    } else {
        send_on(stream, request).await
    }
}

/// Sends `request`, which has an absolute URL, on `stream`.
pub async fn send_on(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<Bytes>,
) -> Result<(Response<Incoming>, Connection)> {
    let (mut sender, driver) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let connection = JoinSet::from_iter([driver]);
    let uri = request.uri().clone();
    let query = uri.query().map_or_default(|it| format!("?{it}"));
    *request.uri_mut() = format!("{}{query}", uri.path()).parse()?;
    let port = uri.port().map_or_default(|it| format!(":{it}"));
    let headers = request.headers_mut();
    headers.insert(
        header::HOST,
        format!("{}{port}", uri.host().unwrap_or_default()).parse()?,
    );
    headers.insert(
        header::USER_AGENT,
        concat!("tandem/", env!("CARGO_PKG_VERSION")).parse()?,
    );
    Ok((
        sender.send_request(request.map(Full::new)).await?,
        connection,
    ))
}

/// Sends `request`, and reads a response of up to 1 MiB.
pub async fn send(
    network: &dyn Network,
    authorities: &[Der],
    request: Request<Bytes>,
) -> Result<Response<Bytes>> {
    let (response, _connection) = open(network, authorities, request).await?;
    let (head, body) = response.into_parts();
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
    Ok(Response::from_parts(
        head,
        body.map_err(|it| anyhow!(it))?.to_bytes(),
    ))
}

/// Sends `body` with the operator's `headers`, and fails unless the status is 2xx.
pub async fn submit(
    network: &dyn Network,
    authorities: &[Der],
    (request, headers): (Builder, &[(String, Secret)]),
    body: String,
) -> Result<()> {
    let request = headers
        .iter()
        .fold(request, |it, (name, value)| it.header(name, &value.0));
    let (response, _connection) = open(network, authorities, request.body(body.into())?).await?;
    ensure!(
        response.status().is_success(),
        "HTTP status {}",
        response.status()
    );
    Ok(())
}
