//! Answers http-01 challenges (RFC 8555 §8.3). Port 80 is open only from the first challenge until the order ends.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::future::select_all;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use runtime::watch;
use tokio::task::JoinSet;

use crate::outbound::Link;

const MAX_CONNECTIONS: usize = 64;
const CONNECTION_TIME_LIMIT: Duration = Duration::from_secs(5);
/// The least that hyper accepts.
const MAX_REQUEST_BYTES: usize = 8 << 10;

/// The response to each path.
#[derive(Default)]
pub(super) struct ChallengeServer(watch::Sender<BTreeMap<String, String>>);

impl ChallengeServer {
    pub(super) fn add(&self, token: &str, response: String) {
        let path = format!("/.well-known/acme-challenge/{token}");
        self.0.send_modify(|all| drop(all.insert(path, response)));
    }

    /// Serves until the future is dropped.
    pub(super) async fn run(&self, link: &Link) -> Result<()> {
        self.0.subscribe().wait_for(|it| !it.is_empty()).await?;
        let (listeners, _open) = link.open_http_port()?;
        let mut connections = JoinSet::new();
        loop {
            let (stream, _) = select_all(listeners.iter().map(|it| Box::pin(it.accept())))
                .await
                .0?;
            while connections.try_join_next().is_some() {}
            if connections.len() < MAX_CONNECTIONS {
                let responses = self.0.clone();
                let answer = service_fn(move |request: Request<Incoming>| {
                    let found = responses.get().get(request.uri().path()).cloned();
                    let status = if found.is_some() {
                        StatusCode::OK
                    } else {
                        StatusCode::NOT_FOUND
                    };
                    std::future::ready(
                        Response::builder()
                            .status(status)
                            .body(Full::new(Bytes::from(found.unwrap_or_default()))),
                    )
                });
                let mut http = http1::Builder::new();
                let serve = http
                    .keep_alive(false)
                    .max_buf_size(MAX_REQUEST_BYTES)
                    .serve_connection(TokioIo::new(stream), answer);
                connections.spawn(tokio::time::timeout(CONNECTION_TIME_LIMIT, serve));
            }
        }
    }
}
