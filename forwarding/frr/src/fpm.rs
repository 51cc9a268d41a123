//! Accepts zebra's Forwarding Plane Manager (FPM) connection on the loopback of FRR's namespace. A
//! new connection replaces the previous one.

use std::net::Ipv4Addr;

use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use wire::fpm::{Malformed, Message, PORT, read};

use crate::namespace::{Namespace, NamespaceError, during};

/// Bytes that are read at once: some thousand routes, and more than the longest frame.
const BUFFER: usize = 128 << 10;

/// An event on zebra's FPM connection.
pub(crate) enum FpmEvent {
    Connected,
    /// Whole frames.
    Said(Vec<Message>),
    /// By zebra, or by us for this reason.
    Closed(Option<Malformed>),
}

pub(crate) struct Manager {
    listener: TcpListener,
    /// With the beginning of a frame.
    connection: Option<(TcpStream, Vec<u8>)>,
}

impl Manager {
    pub(crate) async fn listen(namespace: &Namespace) -> Result<Self, NamespaceError> {
        let listen = || {
            let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, PORT))?;
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        };
        Ok(Self {
            listener: namespace
                .run(listen)
                .await
                .map_err(during("listen for zebra"))?,
            connection: None,
        })
    }

    /// Whether there was a connection.
    pub(crate) fn close(&mut self) -> bool {
        self.connection.take().is_some()
    }

    /// Cancel safe: what is read stays in the buffer until it is given.
    pub(crate) async fn next(&mut self) -> FpmEvent {
        let Self {
            listener,
            connection,
        } = self;
        let hear = async {
            match connection {
                Some((stream, buffer)) => hear(stream, buffer).await,
                None => std::future::pending().await,
            }
        };
        // Cancel safe: so are both.
        let news = tokio::select! {
            news = hear => news,
            Ok((stream, _)) = listener.accept() => {
                self.connection = Some((stream, Vec::with_capacity(BUFFER)));
                return FpmEvent::Connected;
            }
        };
        if matches!(news, FpmEvent::Closed(_)) {
            self.close();
        }
        news
    }
}

async fn hear(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> FpmEvent {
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
        // What came before a malformed frame counts, and that one is met again.
        if !messages.is_empty() {
            return FpmEvent::Said(messages);
        }
        if end.is_some() || !stream.read_buf(buffer).await.is_ok_and(|count| count > 0) {
            return FpmEvent::Closed(end);
        }
    }
}
