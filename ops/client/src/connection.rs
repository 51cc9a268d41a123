//! A WebSocket connection that detects a silent node failure.

use std::time::Duration;

use futures::{SinkExt as _, StreamExt as _};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::http::Uri;

/// The idle time after which the client sends a ping.
const PING_AFTER_IDLE: Duration = Duration::from_secs(1);
const IO_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Connection(WebSocketStream<TlsStream<TcpStream>>);

/// The connection ended, with the server's close code and reason if it sent them.
pub(crate) struct Disconnected(pub(crate) Option<(u16, String)>);

impl Connection {
    pub(crate) async fn open(url: &str, tls: &TlsConnector) -> Result<Self, String> {
        let opening = async {
            let uri: Uri = url.parse()?;
            let host = uri.host().ok_or("the URL has no host")?;
            let host = host.trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(443))).await?;
            stream.set_nodelay(true)?;
            let name = ServerName::try_from(host.to_owned())?;
            let stream = tls.connect(name, stream).await?;
            let (socket, _) = tokio_tungstenite::client_async(url, stream).await?;
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(Self(socket))
        };
        timeout(IO_TIMEOUT, opening)
            .await
            .map_err(|_| "the server does not answer".to_owned())?
            .map_err(|error| error.to_string())
    }

    pub(crate) async fn send(&mut self, message: &Value) -> Result<(), Disconnected> {
        let sent = timeout(IO_TIMEOUT, self.0.send(Message::text(message.to_string()))).await;
        sent.ok().and_then(Result::ok).ok_or(Disconnected(None))
    }

    pub(crate) async fn receive(&mut self) -> Result<Value, Disconnected> {
        loop {
            let frame = if let Ok(frame) = timeout(PING_AFTER_IDLE, self.0.next()).await {
                frame
            } else {
                self.send(&json!({ "type": "ping" })).await?;
                let frame = timeout(IO_TIMEOUT, self.0.next()).await;
                frame.map_err(|_| Disconnected(None))?
            };
            match frame {
                Some(Ok(Message::Text(text))) => {
                    return serde_json::from_str(&text).map_err(|_| Disconnected(None));
                }
                Some(Ok(Message::Close(frame))) => {
                    let close = frame.map(|it| (it.code.into(), it.reason.to_string()));
                    return Err(Disconnected(close));
                }
                Some(Ok(
                    Message::Binary(_) | Message::Ping(_) | Message::Pong(_) | Message::Frame(_),
                )) => {}
                Some(Err(_)) | None => return Err(Disconnected(None)),
            }
        }
    }
}
