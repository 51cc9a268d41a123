//! The web server from which the router downloads the address-set `listed` of `extended.conf`.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;
use socket2::SockRef;

use super::layout::INTERNET_HOST;

/// An address that is blocked only by the downloaded block list.
pub(super) const BLOCK_LISTED_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 221, 1);
const BLOCK_LIST_PORT: u16 = 8000;

/// An HTTP server that serves the block list until it is dropped.
pub(super) struct BlockListServer(TcpListener);

impl BlockListServer {
    pub(super) fn start(host: &Host) -> Result<Self> {
        let listener = host.run(|| TcpListener::bind((INTERNET_HOST, BLOCK_LIST_PORT)))??;
        let server = Self(listener.try_clone()?);
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                std::thread::spawn(move || serve_block_list(&stream));
            }
        });
        Ok(server)
    }
}

impl Drop for BlockListServer {
    fn drop(&mut self) {
        let _ends_accept = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

fn serve_block_list(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let list = format!("{BLOCK_LISTED_ADDRESS}\n");
    let length = list.len();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{list}"
    )
}
