//! Accepts zebra's Forwarding Plane Manager (FPM) connection on the loopback of FRR's namespace. A
//! new connection replaces the previous one.

use std::net::Ipv4Addr;

use runtime::daemon::{Namespace, NamespaceError, error_mapper_for_step};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use wire::fpm::{FpmError, Message, PORT, read};

/// The size of the FPM read buffer: a few thousand routes, and more than the longest frame.
const READ_BUFFER_BYTES: usize = 128 << 10;

pub(crate) enum FpmEvent {
    Connected,
    /// The route messages of one or more complete FPM frames.
    Messages(Vec<Message>),
    /// The connection was closed by zebra (`None`), or by this side because of a malformed frame.
    Closed(Option<FpmError>),
}

pub(crate) struct FpmServer {
    listener: TcpListener,
    /// The current connection, with any incomplete frame read from it.
    connection: Option<(TcpStream, Vec<u8>)>,
}

impl FpmServer {
    pub(crate) async fn listen(namespace: &Namespace) -> Result<Self, NamespaceError> {
        let listen = || {
            let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, PORT))?;
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        };
        let listener = namespace.run(listen).await;
        Ok(Self {
            listener: listener.map_err(error_mapper_for_step("listen for zebra"))?,
            connection: None,
        })
    }

    /// Closes the connection, and returns whether there was one.
    pub(crate) fn close_connection(&mut self) -> bool {
        self.connection.take().is_some()
    }

    /// Waits for the next event. Cancel safe: bytes stay in the buffer until they are returned as messages.
    pub(crate) async fn next_event(&mut self) -> FpmEvent {
        let receive = async {
            match &mut self.connection {
                Some((stream, buffer)) => read_frames(stream, buffer).await,
                None => std::future::pending().await,
            }
        };
        // Cancel safe: both branches are.
        let event = tokio::select! {
            event = receive => event,
            Ok((stream, _)) = self.listener.accept() => {
                self.connection = Some((stream, Vec::with_capacity(READ_BUFFER_BYTES)));
                return FpmEvent::Connected;
            }
        };
        if matches!(event, FpmEvent::Closed(_)) {
            self.close_connection();
        }
        event
    }
}

async fn read_frames(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> FpmEvent {
    loop {
        let (mut messages, mut done) = (Vec::new(), 0);
        let end = loop {
            match read(buffer.get(done..).unwrap_or_default(), &mut messages) {
                Ok(Some(length)) => done += length,
                Ok(None) => break None,
                Err(malformed) => break Some(malformed),
            }
        };
        buffer.drain(..done);
        // Return the messages before a malformed frame first. The next call reports the error.
        if !messages.is_empty() {
            return FpmEvent::Messages(messages);
        }
        if end.is_some() || !stream.read_buf(buffer).await.is_ok_and(|count| count > 0) {
            return FpmEvent::Closed(end);
        }
    }
}
