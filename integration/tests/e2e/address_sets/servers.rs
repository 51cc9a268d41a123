//! A web server and a resolver whose answers a test can change.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::Result;
use lab::host::Host;
use lab::topology::pair_witness::SERVER;
use parking_lot::Mutex;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct ServerResponses {
    /// The HTTP response to a request for the block list, without the leading `HTTP/1.1`.
    list_response: String,
    /// The address of `ads.example`. If `None`, the resolver replies with a server failure.
    ad_host_address: Option<Ipv4Addr>,
}

/// Serves HTTP, HTTPS and DNS until it is dropped.
///
/// `lists.example` is the server itself, and `/moved` redirects to it by HTTPS. `ads.example` resolves only over TCP.
pub(super) struct MockServers(Arc<Mutex<ServerResponses>>);

impl MockServers {
    /// Starts the HTTP, HTTPS and DNS servers on `host`, and writes their self-signed certificate to `ca_file`.
    pub(super) fn start(host: &Host, ca_file: &Path) -> Result<Self> {
        let identity = rcgen::generate_simple_self_signed(["lists.example".to_owned()])?;
        std::fs::write(ca_file, identity.cert.pem())?;
        let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
        let provider = Arc::new(identity::crypto_provider());
        let tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![identity.cert.der().clone()], key)?;
        let (tls, servers) = (Arc::new(tls), Self(Arc::default()));
        servers.spawn_tcp_server(host, 80, serve_http)?;
        servers.spawn_tcp_server(host, 443, move |stream, answers| {
            let connection = ServerConnection::new(Arc::clone(&tls)).map_err(io::Error::other)?;
            serve_http(StreamOwned::new(connection, stream), answers)
        })?;
        servers.spawn_tcp_server(host, 53, |mut stream, answers| {
            let mut len = [0; 2];
            stream.read_exact(&mut len)?;
            let mut query = vec![0; u16::from_be_bytes(len).into()];
            stream.read_exact(&mut query)?;
            let response = dns_response(&query, true, answers);
            let len = u16::try_from(response.len()).map_err(io::Error::other)?;
            stream.write_all(&[len.to_be_bytes().as_slice(), &response].concat())
        })?;
        let socket = host.run(|| UdpSocket::bind((SERVER, 53)))??;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        servers.spawn_serve_loop(move |answers| {
            let mut query = [0; 512];
            let (len, from) = socket.recv_from(&mut query)?;
            let response = dns_response(query.split_at(len).0, false, answers);
            socket.send_to(&response, from).map(drop)
        });
        Ok(servers)
    }

    pub(super) fn set_block_list_body(&self, body: &str) {
        self.set_block_list_http_response(&format!(
            "200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        ));
    }

    pub(super) fn set_block_list_http_response(&self, response: &str) {
        response.clone_into(&mut self.0.lock().list_response);
    }

    pub(super) fn set_blocked_host_address(&self, address: Option<Ipv4Addr>) {
        self.0.lock().ad_host_address = address;
    }

    fn spawn_tcp_server(
        &self,
        host: &Host,
        port: u16,
        serve: impl Fn(TcpStream, &Mutex<ServerResponses>) -> io::Result<()> + Send + 'static,
    ) -> Result<()> {
        let listener = host.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))??;
        socket2::SockRef::from(&listener).set_read_timeout(Some(POLL_INTERVAL))?;
        self.spawn_serve_loop(move |answers| {
            let (stream, _) = listener.accept()?;
            stream.set_read_timeout(Some(Duration::from_secs(2)))?;
            stream.set_write_timeout(Some(Duration::from_secs(10)))?;
            serve(stream, answers)
        });
        Ok(())
    }

    fn spawn_serve_loop(
        &self,
        step: impl Fn(&Mutex<ServerResponses>) -> io::Result<()> + Send + 'static,
    ) {
        let answers: Weak<_> = Arc::downgrade(&self.0);
        std::thread::spawn(move || {
            while let Some(answers) = answers.upgrade() {
                let _timed_out_or_reset = step(&answers);
            }
        });
    }
}

fn serve_http(mut stream: impl Read + Write, answers: &Mutex<ServerResponses>) -> io::Result<()> {
    let mut request = String::new();
    let mut reader = BufReader::new(&mut stream);
    while reader.read_line(&mut request)? > "\r\n".len() {}
    let response = match request.split(' ').nth(1) {
        Some("/moved") => "302 Found\r\nLocation: https://lists.example/list?key=1\r\n\r\n".into(),
        Some("/list?key=1") => answers.lock().list_response.clone(),
        _ => "404 Not Found\r\n\r\n".into(),
    };
    stream.write_all(format!("HTTP/1.1 {response}").as_bytes())?;
    stream.flush()
}

fn dns_response(query: &[u8], is_tcp: bool, answers: &Mutex<ServerResponses>) -> Vec<u8> {
    let (header, question) = query.split_at(12);
    let (flags, address) = match (
        question.starts_with(b"\x03ads"),
        answers.lock().ad_host_address,
    ) {
        (false, _) => ([0x81, 0x80], Some(SERVER)),
        (true, None) => ([0x81, 0x82], None),
        (true, _) if !is_tcp => ([0x83, 0x80], None),
        (true, ads) => ([0x81, 0x80], ads),
    };
    let address = address.filter(|_| question.ends_with(&[0, 1, 0, 1]));
    let counts = [0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
    let mut response = [header.split_at(2).0, &flags, &counts, question].concat();
    if let Some(address) = address {
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
        response.extend(address.octets());
    }
    response
}
