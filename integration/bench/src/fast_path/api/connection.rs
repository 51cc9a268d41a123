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

/// The API address, on the loopback interface of the node's host.
pub(super) const API_ADDRESS: SocketAddr =
    SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8443));
/// The clients' API key and its SHA-256 hash.
const API_KEY_AND_HASH: (&str, &str) = (
    "key-of-viewer",
    "8caead4f5ec94805ff1f6d411af6407820a671437f1e7838c1a3357ff4f9001e",
);
/// Size of the kernel's and the library's receive buffer. It is small, so that a stalled client is detected soon and a
/// thousand clients use little memory.
const RECEIVE_BUFFER_BYTES: u16 = 4_096;
/// Timeout for connecting and for each reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The configuration that lets the node serve all benchmark clients, which share one address and one key.
pub(super) fn api_config_lines() -> String {
    let lines = [
        format!("router single node a api-address {}", API_ADDRESS.ip()),
        format!("router single system api port {}", API_ADDRESS.port()),
        format!(
            "router single system api trusted-prefix {}/32",
            API_ADDRESS.ip()
        ),
        "router single system api max-connections 10000".to_owned(),
        "router single system api max-connections-per-key 10000".to_owned(),
        "access-management user crowd".to_owned(),
        "access-management api-key crowd user crowd".to_owned(),
        "access-management api-key crowd scope config-read".to_owned(),
        format!(
            "access-management api-key crowd key-hash sha256:{}",
            API_KEY_AND_HASH.1
        ),
    ];
    lines
        .map(|line| format!("config authority {line}\n"))
        .concat()
}

/// Opens WebSocket connections to the node over TLS.
pub(super) struct Connector(TlsConnector);

/// A connection of a recoverable session. Dropping it sends no close frame.
pub(super) struct Connection {
    pub(super) socket: WebSocketStream<TlsStream<TcpStream>>,
    recovery_token: Value,
    last_seq: u64,
}

impl Connector {
    /// Creates a connector that trusts the self-signed certificate of the node whose files are in `home`.
    pub(super) fn with_node_certificate(home: &Path) -> Result<Self> {
        let file = home.join(format!("data/api-{}.crt", API_ADDRESS.ip()));
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(file).context("the node serves no API")?)?;
        let tls = rustls::ClientConfig::builder_with_provider(identity::crypto_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        Ok(Self(Arc::new(tls.with_no_client_auth()).into()))
    }

    /// Opens a connection without sending any request.
    pub(super) async fn connect_with_timeout(&self) -> Result<Connection> {
        tokio::time::timeout(REQUEST_TIMEOUT, self.connect())
            .await
            .context("the node accepts no clients")?
    }

    async fn connect(&self) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES.into())?;
        let stream = socket.connect(API_ADDRESS).await?;
        stream.set_nodelay(true)?;
        let stream = self.0.connect(API_ADDRESS.ip().into(), stream).await?;
        let url = format!("wss://{API_ADDRESS}/api/v1/ws");
        let small = WebSocketConfig::default().read_buffer_size(RECEIVE_BUFFER_BYTES.into());
        let (socket, _) =
            tokio_tungstenite::client_async_with_config(url, stream, Some(small)).await?;
        Ok(Connection {
            socket,
            recovery_token: Value::Null,
            last_seq: 0,
        })
    }

    /// Opens a connection, authenticates and enables session recovery.
    pub(super) async fn connect_and_log_in(&self) -> Result<Connection> {
        let mut connection = self.connect_with_timeout().await?;
        connection
            .call(json!({ "type": "auth", "api_key": API_KEY_AND_HASH.0 }))
            .await?;
        connection
            .call(json!({ "type": "enable_session_recovery" }))
            .await?;
        Ok(connection)
    }

    /// Drops a connection and recovers its session on a new one.
    pub(super) async fn reconnect_and_resume_session(
        &self,
        Connection {
            socket,
            recovery_token,
            last_seq,
        }: Connection,
    ) -> Result<Connection> {
        drop(socket);
        let mut connection = Connection {
            last_seq,
            ..self.connect_with_timeout().await?
        };
        let request = json!({ "type": "recover_session", "recovery_token": recovery_token, "last_seq_id": last_seq, "api_key": API_KEY_AND_HASH.0 });
        connection.call(request).await?;
        Ok(connection)
    }
}

impl Connection {
    pub(super) async fn send(&mut self, request: &Value) -> Result<()> {
        Ok(self.socket.send(Message::text(request.to_string())).await?)
    }

    /// Sends `request` and reads up to its response. Fails unless the response is a success and all sequence numbers
    /// are consecutive.
    pub(super) async fn call(&mut self, request: Value) -> Result<()> {
        self.send(&request).await?;
        loop {
            let frame = tokio::time::timeout(REQUEST_TIMEOUT, self.socket.next()).await?;
            let Message::Text(text) =
                frame.context("the node disconnected a well-behaved client")??
            else {
                continue;
            };
            let message: Value = serde_json::from_str(&text)?;
            if let Some(number) = message.get("seq_id").and_then(Value::as_u64) {
                ensure!(
                    number == self.last_seq + 1,
                    "{text} follows {}",
                    self.last_seq
                );
                self.last_seq = number;
            }
            if let Some(token) = message.get("recovery_token") {
                self.recovery_token = token.clone();
            }
            if let Some(success) = message.get("success") {
                ensure!(success == true, "the node answers {text}");
                return Ok(());
            }
        }
    }

    /// Logs out, and reads all pending messages until the node closes the connection.
    pub(super) async fn drain_and_log_out(mut self) -> Result<()> {
        self.send(&json!({ "type": "logout" })).await?;
        while let Some(Ok(_)) = tokio::time::timeout(REQUEST_TIMEOUT, self.socket.next()).await? {}
        Ok(())
    }

    /// Logs out. Fails if the session no longer exists.
    pub(super) async fn log_out(mut self) -> Result<()> {
        self.call(json!({ "type": "logout" })).await
    }
}
