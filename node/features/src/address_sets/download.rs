//! Downloads and parses a list of addresses or domains over HTTP or HTTPS.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use config::fetched::list::{ListError, ListParser, MAX_LIST_BYTES};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::{Request, Response, StatusCode, Uri, header};
use session::policy::{Range, address_ranges};
use tokio::time::timeout;

use crate::outbound::Resolver;

/// The time limit for a whole download, including redirects.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(5);
/// The time limit for the response header, and for each chunk of the body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: usize = 5;

enum DownloadResponse {
    AddressList(Vec<Range>),
    Redirect(String),
}

/// Downloads the list at `url`, following redirects. Errors name only the server, because a URL may contain a
/// secret.
pub(super) async fn download_list(
    resolver: &Resolver,
    url: &str,
    has_domains: bool,
) -> Result<Vec<Range>> {
    let mut uri: Uri = url.parse().context("invalid URL")?;
    let follow = async {
        for _ in 0..=MAX_REDIRECTS {
            let host = uri.host().unwrap_or_default().to_owned();
            let response = Box::pin(connect_and_get(resolver, &uri, has_domains)).await;
            match response.context(host)? {
                DownloadResponse::AddressList(ranges) => return Ok(ranges),
                DownloadResponse::Redirect(location) => uri = resolve_redirect(&uri, &location)?,
            }
        }
        bail!("more than {MAX_REDIRECTS} redirects")
    };
    let result = timeout(DOWNLOAD_TIMEOUT, follow).await;
    result.map_err(|_| anyhow!("not finished within {DOWNLOAD_TIMEOUT:?}"))?
}

/// Resolves a redirect's `location` against `base` (RFC 3986 §5.2), and refuses a downgrade to HTTP. Dot segments are
/// left to the server.
fn resolve_redirect(base: &Uri, location: &str) -> Result<Uri> {
    let scheme = base.scheme_str().unwrap_or_default();
    let authority = base.authority().context("the URL has no host")?;
    let first_segment = location.split(['/', '?', '#']).next().unwrap_or_default();
    let text = if first_segment.contains(':') {
        location.to_owned()
    } else if location.starts_with("//") {
        format!("{scheme}:{location}")
    } else if location.starts_with('/') {
        format!("{scheme}://{authority}{location}")
    } else if location.starts_with('?') {
        format!("{scheme}://{authority}{}{location}", base.path())
    } else {
        let (directory, _) = base.path().rsplit_once('/').unwrap_or_default();
        format!("{scheme}://{authority}{directory}/{location}")
    };
    let uri: Uri = text.parse().context("redirect to an invalid URL")?;
    match uri.scheme_str() {
        Some("https") => Ok(uri),
        Some("http") if scheme == "http" => Ok(uri),
        Some("http") => bail!("redirect from https to http"),
        _ => bail!("redirect to a URL that is neither http nor https"),
    }
}

async fn connect_and_get(
    resolver: &Resolver,
    uri: &Uri,
    has_domains: bool,
) -> Result<DownloadResponse> {
    let (response, _connection) =
        with_idle_timeout(remote::http::open(resolver, &[], get_request(uri)?)).await??;
    read_response(response, uri.host().unwrap_or_default(), has_domains).await
}

fn get_request(uri: &Uri) -> Result<Request<Bytes>> {
    let request = Request::get(uri)
        .header(header::ACCEPT, "*/*")
        .header(header::ACCEPT_ENCODING, "identity");
    Ok(request.body(Bytes::new())?)
}

async fn read_response(
    response: Response<Incoming>,
    host: &str,
    has_domains: bool,
) -> Result<DownloadResponse> {
    let status = response.status();
    if let Some(location) = response.headers().get(header::LOCATION)
        && status.is_redirection()
    {
        return Ok(DownloadResponse::Redirect(location.to_str()?.to_owned()));
    }
    ensure!(status == StatusCode::OK, "HTTP status {status}");
    let ranges = if has_domains {
        read_domain_list(response.into_body(), host).await?
    } else {
        read_address_list(response, host).await?
    };
    Ok(DownloadResponse::AddressList(ranges))
}

async fn read_address_list(response: Response<Incoming>, host: &str) -> Result<Vec<Range>> {
    // hyper reports a body that ends before its length or its last chunk.
    let has_header = |name| response.headers().contains_key(name);
    let is_framed = has_header(header::CONTENT_LENGTH) || has_header(header::TRANSFER_ENCODING);
    let mut body = response.into_body();
    let min_bytes = body.size_hint().lower();
    ensure!(min_bytes <= MAX_LIST_BYTES, ListError::TooLarge);
    let mut ranges = Vec::new();
    let mut parser = ListParser::new(|first, last| ranges.extend(address_ranges(first, last)));
    while let Some(frame) = with_idle_timeout(body.frame()).await? {
        if let Some(piece) = frame.context("the list is truncated")?.data_ref() {
            parser.feed(piece)?;
        }
    }
    let skipped = parser.finish(is_framed)?;
    if skipped > 0 {
        tracing::warn!(host, skipped, "a downloaded list has invalid lines");
    }
    Ok(ranges)
}

async fn read_domain_list(mut body: Incoming, host: &str) -> Result<Vec<Range>> {
    ensure!(
        body.size_hint().lower() <= MAX_LIST_BYTES,
        ListError::TooLarge
    );
    let mut bytes = Vec::new();
    while let Some(frame) = with_idle_timeout(body.frame()).await? {
        bytes.extend_from_slice(
            frame
                .context("the list is truncated")?
                .data_ref()
                .map_or(&[], |it| it),
        );
        ensure!(bytes.len() as u64 <= MAX_LIST_BYTES, ListError::TooLarge);
    }
    let parse = move || config::fetched::names::parse_names(&config::text_file::decode(&bytes));
    let (keys, skipped) = tokio::task::spawn_blocking(parse).await??;
    if skipped > 0 {
        tracing::warn!(host, skipped, "a downloaded list has invalid lines");
    }
    Ok(keys.into_iter().map(|it| (it, it)).collect())
}

async fn with_idle_timeout<T>(step: impl Future<Output = T>) -> Result<T> {
    let result = timeout(IDLE_TIMEOUT, step).await;
    result.map_err(|_| anyhow!("no data for {IDLE_TIMEOUT:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_resolved_and_never_leaves_tls() {
        let base: Uri = "https://a.example:8443/x/list?v=1".parse().unwrap();
        for (location, expected) in [
            ("https://b.example/y", Some("https://b.example/y")),
            ("//b.example/y", Some("https://b.example/y")),
            ("/y?u=http://c", Some("https://a.example:8443/y?u=http://c")),
            ("y", Some("https://a.example:8443/x/y")),
            ("?v=2", Some("https://a.example:8443/x/list?v=2")),
            ("http://a.example/y", None),
            ("ftp://a.example/y", None),
        ] {
            let found = resolve_redirect(&base, location)
                .ok()
                .map(|it| it.to_string());
            assert_eq!(found.as_deref(), expected, "{location}");
        }
    }

    #[tokio::test]
    async fn list_download_accepts_only_a_complete_200_response() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

        for (response, error) in [
            ("200 OK\r\nContent-Length: 9\r\n\r\n192.0.2.1", ""),
            ("200 OK\r\n\r\n192.0.2.1\n", ""),
            ("200 OK\r\n\r\n192.0.2.1", "middle of a line"),
            (
                "200 OK\r\nContent-Length: 20\r\n\r\n192.0.2.1\n",
                "truncated",
            ),
            (
                "200 OK\r\nTransfer-Encoding: chunked\r\n\r\na\r\n192.0.2.1\n\r\n",
                "truncated",
            ),
            ("200 OK\r\nContent-Length: 67108865\r\n\r\n", "64 MiB"),
            ("206 Partial Content\r\n\r\n192.0.2.1\n", "206"),
        ] {
            let (client, mut server) = tokio::io::duplex(4_096);
            let serve = async move {
                server.read_u8().await.unwrap();
                let text = format!("HTTP/1.1 {response}");
                server.write_all(text.as_bytes()).await.unwrap();
            };
            let uri = "http://a.example?v=4".parse().unwrap();
            let get = async {
                let (response, _connection) =
                    remote::http::send_on(client, get_request(&uri)?).await?;
                read_response(response, "a.example", false).await
            };
            match tokio::join!(get, serve).0 {
                Ok(reply) => assert!(
                    error.is_empty()
                        && matches!(reply, DownloadResponse::AddressList(it) if it.len() == 1),
                    "{response}"
                ),
                Err(found) => assert!(
                    !error.is_empty() && found.to_string().contains(error),
                    "{response}: {found:#}"
                ),
            }
        }
    }
}
