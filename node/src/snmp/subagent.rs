//! The AgentX session with snmpd, which also serves as its health check.

use std::io;
use std::time::Duration;

use runtime::daemon::Namespace;
use telemetry::snmp::Objects;
use telemetry::snmp::agentx::Pdu;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use types::Instant;

use super::mib;
use super::snmpd::AGENTX_SOCKET;
use crate::status::NodeView;

const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// snmpd gets a ping after each such period of silence.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const MAX_UNANSWERED_PINGS: u32 = 3;
const WRITE_TIMEOUT: Duration = Duration::from_secs(6);
/// How long the objects are reused. A walk asks for them one at a time.
const MAX_OBJECT_AGE: Duration = Duration::from_secs(1);

pub(super) struct Subagent {
    view: NodeView,
    stream: UnixStream,
    received: Vec<u8>,
    session_id: u32,
    objects: Objects,
    objects_expire_at: Instant,
}

impl Subagent {
    /// Waits for the socket of a starting snmpd, opens a session and registers the node's objects.
    pub(super) async fn connect(namespace: &Namespace, view: NodeView) -> io::Result<Self> {
        let stream = loop {
            match namespace
                .run(|| std::os::unix::net::UnixStream::connect(AGENTX_SOCKET))
                .await
            {
                Ok(stream) => break stream,
                Err(_) => tokio::time::sleep(CONNECT_RETRY_INTERVAL).await,
            }
        };
        stream.set_nonblocking(true)?;
        let mut subagent = Self {
            view,
            stream: UnixStream::from_std(stream)?,
            received: Vec::new(),
            session_id: 0,
            objects: Objects::new(),
            objects_expire_at: Instant::START,
        };
        subagent.send(&Pdu::open("Tandem")).await?;
        subagent.session_id = subagent.receive().await?.session_id;
        for subtree in mib::SUBTREES {
            subagent
                .send(&Pdu::register(subagent.session_id, subtree))
                .await?;
            subagent.receive().await?;
        }
        Ok(subagent)
    }

    /// Answers snmpd until the session fails, and returns the reason.
    pub(super) async fn serve(mut self) -> io::Error {
        loop {
            if let Err(error) = self.answer_next().await {
                return error;
            }
        }
    }

    async fn answer_next(&mut self) -> io::Result<()> {
        let pdu = self.receive_with_pings().await?;
        if pdu.response_code().is_none() && self.view.clock.now() >= self.objects_expire_at {
            let view = self.view.clone();
            self.objects = tokio::task::spawn_blocking(move || mib::read_objects(&view)).await?;
            self.objects_expire_at = self.view.clock.now() + MAX_OBJECT_AGE;
        }
        match pdu.answer(&self.objects) {
            Some(response) => self.send(&response).await,
            None => Ok(()),
        }
    }

    async fn receive_with_pings(&mut self) -> io::Result<Pdu> {
        for _ in 0..=MAX_UNANSWERED_PINGS {
            if let Ok(received) = timeout(PING_INTERVAL, self.receive()).await {
                return received;
            }
            self.send(&Pdu::ping(self.session_id)).await?;
        }
        Err(io::Error::other("it does not answer"))
    }

    /// Reads the next PDU. A response with an error code is an error. Cancel safe.
    async fn receive(&mut self) -> io::Result<Pdu> {
        loop {
            let taken = Pdu::take_from(&mut self.received);
            if let Some(pdu) =
                taken.map_err(|_| io::Error::other("it sent an invalid AgentX header"))?
            {
                return match pdu.response_code() {
                    None | Some(0) => Ok(pdu),
                    Some(code) => Err(io::Error::other(format!("it reports AgentX error {code}"))),
                };
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::Error::other("it has closed the AgentX session"));
            }
        }
    }

    async fn send(&mut self, pdu: &Pdu) -> io::Result<()> {
        timeout(WRITE_TIMEOUT, self.stream.write_all(&pdu.encode())).await?
    }
}
