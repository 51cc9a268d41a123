//! The web server from which the router downloads the address-set `listed` of `extended.conf`.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;
use socket2::SockRef;

use super::layout::FAR;

/// Only the list blocks this address.
pub(super) const LISTED: Ipv4Addr = Ipv4Addr::new(198, 18, 221, 1);
const PORT: u16 = 8000;

/// Serves the list until it is dropped.
pub(super) struct Server(TcpListener);

impl Server {
    pub(super) fn start(host: &Host) -> Result<Self> {
        let listener = host.run(|| TcpListener::bind((FAR, PORT)))??;
        let server = Self(listener.try_clone()?);
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                std::thread::spawn(move || answer(&stream));
            }
        });
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ends_accept = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

fn answer(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let list = format!("{LISTED}\n");
    let length = list.len();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{list}"
    )
}
