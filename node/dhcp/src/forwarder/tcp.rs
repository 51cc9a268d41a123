//! Relays the clients' TCP connections to dnsmasq, so that the screen sees whole messages.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use hickory_proto::op::ResponseCode;
use remote::dns::{read_message, write_message};
use runtime::daemon::Namespace;
use runtime::watch;
use tokio::net::TcpStream;
use types::Giid;

use super::link::connect_in_namespace;
use crate::dns_message::{DNS_PORT, Summary};
use crate::screen::Screen;

/// Serves the `client` on `interface`, one query at a time as dnsmasq does, until either end closes.
pub(super) async fn relay_connection(
    mut client: TcpStream,
    interface: Giid,
    namespace: Arc<Namespace>,
    screen: watch::Receiver<Screen>,
) -> io::Result<()> {
    let loopback = Ipv4Addr::LOCALHOST.into();
    let mut dnsmasq =
        connect_in_namespace(&namespace, loopback, (loopback, DNS_PORT).into()).await?;
    drop(namespace);
    client.set_nodelay(true)?;
    loop {
        let mut unexpected = [0];
        let query = tokio::select! {
            query = read_message(&mut client) => query?,
            closed = dnsmasq.peek(&mut unexpected) => return closed.map(drop),
        };
        // dnsmasq may read a name in a query that the screen cannot.
        let summary = Summary::of_request(&query).ok_or(io::ErrorKind::InvalidData)?;
        let answer = if screen.get().blocks(interface, &summary) {
            summary
                .empty_response(ResponseCode::NXDomain)
                .ok_or(io::ErrorKind::InvalidData)?
        } else {
            write_message(&mut dnsmasq, &query).await?;
            let answer = read_message(&mut dnsmasq).await?;
            screen
                .get()
                .replace_answer(Some(interface), &answer)
                .map_or(answer, |it| it.1)
        };
        write_message(&mut client, &answer).await?;
    }
}
