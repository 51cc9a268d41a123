//! Minimal WebSocket client with message-level control. The reference client cannot be made to misbehave.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{SinkExt as _, StreamExt as _};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

/// On the node's own host.
pub(super) const ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8443));
/// The clients' key, and its SHA-256.
const KEY: (&str, &str) = (
    "key-of-viewer",
    "8caead4f5ec94805ff1f6d411af6407820a671437f1e7838c1a3357ff4f9001e",
);
/// Of the kernel and of the library: a client that does not read is noticed soon, and a thousand take little.
const BUFFER: u16 = 4_096;
/// For any answer.
const TIMEOUT: Duration = Duration::from_secs(20);

/// What lets the node serve the crowd, which has one address and one key.
pub(super) fn configuration() -> String {
    let lines = [
        format!("router single node a api-address {}", ADDRESS.ip()),
        format!("router single system api port {}", ADDRESS.port()),
        format!(
            "router single system api trusted-prefix {}/32",
            ADDRESS.ip()
        ),
        "router single system api max-connections 10000".to_owned(),
        "router single system api max-connections-per-key 10000".to_owned(),
        "access-management user crowd".to_owned(),
        "access-management api-key crowd user crowd".to_owned(),
        "access-management api-key crowd scope config-read".to_owned(),
        format!("access-management api-key crowd key-hash sha256:{}", KEY.1),
    ];
    lines
        .map(|line| format!("config authority {line}\n"))
        .concat()
}

/// The way in.
pub(super) struct Connector(TlsConnector);

/// A connection of a recoverable session. Dropping it sends no close frame.
pub(super) struct Connection {
    pub(super) socket: WebSocketStream<TlsStream<TcpStream>>,
    token: Value,
    last: u64,
}

impl Connector {
    /// To the node that has its files in `home`, and has made its certificate.
    pub(super) fn of(home: &Path) -> Result<Self> {
        let file = home.join(format!("data/api-{}.crt", ADDRESS.ip()));
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(file).context("the node serves no API")?)?;
        let tls = rustls::ClientConfig::builder().with_root_certificates(roots);
        Ok(Self(Arc::new(tls.with_no_client_auth()).into()))
    }

    /// A connection on which nothing has been said.
    pub(super) async fn open(&self) -> Result<Connection> {
        tokio::time::timeout(TIMEOUT, self.connect())
            .await
            .context("the node accepts no clients")?
    }

    async fn connect(&self) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(BUFFER.into())?;
        let stream = socket.connect(ADDRESS).await?;
        stream.set_nodelay(true)?;
        let stream = self.0.connect(ADDRESS.ip().into(), stream).await?;
        let url = format!("wss://{ADDRESS}/api/v1/ws");
        let small = WebSocketConfig::default().read_buffer_size(BUFFER.into());
        let (socket, _) =
            tokio_tungstenite::client_async_with_config(url, stream, Some(small)).await?;
        Ok(Connection {
            socket,
            token: Value::Null,
            last: 0,
        })
    }

    /// A new session.
    pub(super) async fn session(&self) -> Result<Connection> {
        let mut talk = self.open().await?;
        talk.ask(json!({ "type": "auth", "api_key": KEY.0 }))
            .await?;
        talk.ask(json!({ "type": "enable_session_recovery" }))
            .await?;
        Ok(talk)
    }

    /// Drops a connection, and goes on with its session on another one.
    pub(super) async fn recover(
        &self,
        Connection {
            socket,
            token,
            last,
        }: Connection,
    ) -> Result<Connection> {
        drop(socket);
        let mut talk = Connection {
            last,
            ..self.open().await?
        };
        let request = json!({ "type": "recover_session", "recovery_token": token, "last_seq_id": last, "api_key": KEY.0 });
        talk.ask(request).await?;
        Ok(talk)
    }
}

impl Connection {
    pub(super) async fn say(&mut self, request: &Value) -> Result<()> {
        Ok(self.socket.send(Message::text(request.to_string())).await?)
    }

    /// Reads up to the response. An error unless that is a success, and all numbers follow each other.
    pub(super) async fn ask(&mut self, request: Value) -> Result<()> {
        self.say(&request).await?;
        loop {
            let frame = tokio::time::timeout(TIMEOUT, self.socket.next()).await?;
            let Message::Text(text) =
                frame.context("the node disconnected a well-behaved client")??
            else {
                continue;
            };
            let message: Value = serde_json::from_str(&text)?;
            if let Some(number) = message.get("seq_id").and_then(Value::as_u64) {
                ensure!(number == self.last + 1, "{text} follows {}", self.last);
                self.last = number;
            }
            if let Some(token) = message.get("recovery_token") {
                self.token = token.clone();
            }
            if let Some(success) = message.get("success") {
                ensure!(success == true, "the node answers {text}");
                return Ok(());
            }
        }
    }

    /// Ends the session, and reads all that has waited, until the node closes.
    pub(super) async fn catch_up_and_leave(mut self) -> Result<()> {
        self.say(&json!({ "type": "logout" })).await?;
        while let Some(Ok(_)) = tokio::time::timeout(TIMEOUT, self.socket.next()).await? {}
        Ok(())
    }

    /// Ends the session, which has to be there still.
    pub(super) async fn leave(mut self) -> Result<()> {
        self.ask(json!({ "type": "logout" })).await
    }
}
