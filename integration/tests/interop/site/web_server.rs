//! A minimal HTTP server.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;
use socket2::SockRef;

/// Serves requests until it is dropped.
pub(crate) struct WebServer(TcpListener);

impl WebServer {
    /// Starts a server whose `respond` maps the target of a request to the body of its response.
    pub(crate) fn start(
        host: &Host,
        port: u16,
        respond: impl Fn(&str) -> String + Clone + Send + 'static,
    ) -> Result<Self> {
        let listener = host.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))??;
        let server = Self(listener.try_clone()?);
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                let respond = respond.clone();
                std::thread::spawn(move || serve(&stream, respond));
            }
        });
        Ok(server)
    }
}

impl Drop for WebServer {
    fn drop(&mut self) {
        let _ends_accept = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

fn serve(mut stream: &TcpStream, respond: impl Fn(&str) -> String) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let mut lines = BufReader::new(stream).lines();
    let request = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    for line in lines {
        if line?.is_empty() {
            break;
        }
    }
    let body = respond(request.split(' ').nth(1).unwrap_or_default());
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )?;
    // Closing with an unread request body would reset the connection.
    stream.shutdown(Shutdown::Write)?;
    io::copy(&mut stream, &mut io::sink()).map(drop)
}
