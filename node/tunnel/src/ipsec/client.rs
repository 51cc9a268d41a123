//! One connection to charon's VICI socket.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::program::SOCKET_PATH;
use super::vici::{Message, Packet};
use crate::links::Links;

/// A daemon that takes longer to answer has failed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Client {
    stream: UnixStream,
    received: Vec<u8>,
}

/// The outcome of a command.
pub(super) struct Reply {
    /// The events that preceded the response. List commands return their items this way.
    pub(super) events: Vec<Message>,
    /// Why the command was refused.
    pub(super) refusal: Option<String>,
}

impl Client {
    /// Connects to the charon in the namespace of `links`.
    pub(super) async fn connect(links: &Links) -> io::Result<Self> {
        Ok(Self {
            stream: links.connect(SOCKET_PATH).await?,
            received: Vec::new(),
        })
    }

    /// Sends a command that may take long. Its response arrives by [`Self::next_packet`].
    pub(super) async fn send(&mut self, command: &str, arguments: Message) -> io::Result<()> {
        let bytes = Packet::Request(command.to_owned(), arguments)
            .encode()
            .map_err(io::Error::other)?;
        tokio::time::timeout(RESPONSE_TIMEOUT, self.stream.write_all(&bytes)).await?
    }

    pub(super) async fn subscribe(&mut self, event: &str) -> io::Result<()> {
        let reply = self.exchange(Packet::Register(event.to_owned())).await?;
        reply.refusal.map_or(Ok(()), |why| {
            Err(io::Error::other(format!("{event}: {why}")))
        })
    }

    pub(super) async fn call(&mut self, command: &str, arguments: Message) -> io::Result<Reply> {
        self.exchange(Packet::Request(command.to_owned(), arguments))
            .await
    }

    async fn exchange(&mut self, request: Packet) -> io::Result<Reply> {
        let mut events = Vec::new();
        let exchange = async {
            match request.encode() {
                Ok(bytes) => self.stream.write_all(&bytes).await?,
                Err(error) => return io::Result::Ok(Some(error.to_string())),
            }
            loop {
                match self.next_packet().await? {
                    Packet::Event(_, event) => events.push(event),
                    Packet::Response(response) => return Ok(response.parsed("errmsg")),
                    Packet::Registered => return Ok(None),
                    Packet::UnknownCommand | Packet::UnknownEvent => {
                        return Ok(Some("not supported by this strongSwan".to_owned()));
                    }
                    Packet::Request(..) | Packet::Register(_) => {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                }
            }
        };
        let refusal = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await??;
        Ok(Reply { events, refusal })
    }

    /// Waits for a packet. Cancel safe.
    pub(super) async fn next_packet(&mut self) -> io::Result<Packet> {
        loop {
            if let Some((packet, size)) =
                Packet::decode(&self.received).map_err(io::Error::other)?
            {
                self.received.drain(..size);
                return Ok(packet);
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
