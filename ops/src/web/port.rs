//! The HTTPS server's interface to the node, and its configuration.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::stream::BoxStream;
use recovery::{Attempt, Entry, Peer, Site};
use types::Instant;
use types::access::Holder;

use crate::backend::ports::Answer;

/// The node services that only the HTTPS server needs.
pub trait WebPort: Send + Sync + 'static {
    /// What is configured now; `None` for no API over HTTPS.
    fn settings(&self) -> Option<Settings>;
    /// Whose an API key or a login's token is.
    fn bearer(&self, secret: &str) -> Option<Holder>;
    /// Who the holder with this id is by now.
    fn holder(&self, id: &str) -> Option<Holder>;
    /// The token of a login, if the password is right.
    fn login(&self, user: String, password: String, from: IpAddr) -> Answer<'_, String>;
    /// How it is with the other node.
    fn peer(&self) -> Peer;
    /// When this node has given its last role away because an operator wanted it, if it has none since.
    fn given_way(&self) -> Option<Instant>;
    /// Has the other node's [`Web::deliver`](super::Web::deliver) answer a hub message.
    fn post(&self, letter: Vec<u8>) -> Answer<'_, Vec<u8>>;
    /// The cluster's log: all that there is, and then what comes.
    fn log(&self) -> BoxStream<'static, Vec<Entry>>;
    /// This node's figures, as Prometheus reads them.
    fn exposition(&self) -> String;
    /// A REST call is over. Never waits.
    fn served(&self, call: Served<'_>);
    /// A recovery is. Never waits.
    fn recovered(&self, attempt: &Attempt);
}

/// The HTTPS server's configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Settings {
    /// Where this node listens.
    pub listen: SocketAddr,
    /// More addresses to listen on. A change ends no connection.
    pub also_listen: Vec<SocketAddr>,
    /// Names, endpoints and limits of WebSocket sessions.
    pub site: Site,
    /// The other node's name, if there is one.
    pub peer: Option<String>,
    /// Where pages may come from that call the API; the nodes' own are among them.
    pub origins: Vec<String>,
    /// REST calls of one address.
    pub requests_per_second: u32,
    /// Whether there is `/metrics`.
    pub prometheus: bool,
}

/// A completed REST call, for telemetry.
#[derive(Clone, Copy, Debug)]
pub struct Served<'a> {
    /// Of HTTP.
    pub method: &'a str,
    /// The path of its route.
    pub route: &'a str,
    /// Of the response.
    pub status: u16,
    /// Until that was made.
    pub took: Duration,
}
