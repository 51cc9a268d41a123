//! A web server on the kernel's own TCP that has one page, `/health`, and can fail for one node.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv6Addr, SocketAddr, TcpStream};
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use integration::sockets::listen_tcp;
use lab::host::Host;
use lab::topology::Side;

/// A test web server that listens on IPv4 and IPv6 until the test process exits.
pub(crate) struct WebServer {
    pub(crate) port: u16,
    /// The last byte of the address of the node that receives 503 responses, once set.
    failing_client_octet: Arc<OnceLock<u8>>,
}

impl WebServer {
    pub(crate) fn start(host: &Host) -> Result<Self> {
        let listener = listen_tcp(host, Ipv6Addr::UNSPECIFIED.into())?;
        let server = Self {
            port: listener.local_addr()?.port(),
            failing_client_octet: Arc::default(),
        };
        let fails_for = Arc::clone(&server.failing_client_octet);
        std::thread::spawn(move || {
            while let Ok((stream, SocketAddr::V6(from))) = listener.accept() {
                let [.., last] = from.ip().octets();
                let status = if fails_for.get() == Some(&last) {
                    503
                } else {
                    200
                };
                let _hung_up = serve_health_request(&stream, status);
            }
        });
        Ok(server)
    }

    pub(crate) fn fail_requests_from(&self, side: Side) {
        let [.., last] = side.wan_address().octets();
        self.failing_client_octet.get_or_init(|| last);
    }
}

fn serve_health_request(mut stream: &TcpStream, status: u16) -> io::Result<()> {
    let mut request = String::new();
    BufReader::new(stream).read_line(&mut request)?;
    let status = if request == "GET /health HTTP/1.1\r\n" {
        status
    } else {
        404
    };
    stream.write_all(format!("HTTP/1.1 {status} \r\nContent-Length: 0\r\n\r\n").as_bytes())
}
