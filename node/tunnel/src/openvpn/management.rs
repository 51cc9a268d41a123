//! OpenVPN's management protocol: commands, and notices that start with `>`.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Split};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_VARIABLES: usize = 512;

/// What the daemon knows about a client. It has no `Debug` output, because one variable is the password.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Environment(pub(super) BTreeMap<String, String>);

impl Environment {
    /// The variable `name`, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .get(name)
            .map(String::as_str)
            .filter(|it| !it.is_empty())
    }
}

/// A step in the life of a server's client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Step {
    /// It wants to log in with the key of this ID.
    Login(u32),
    /// It is connected, and wants to change to the key of this ID.
    Rekey(u32),
    /// It has its address.
    Established,
    /// It is gone.
    Disconnected,
}

/// A message that the daemon sends by itself.
#[derive(Clone, Eq, PartialEq)]
pub enum Notice {
    /// The daemon waits for `hold release`.
    Hold,
    /// A client waits to be told its server.
    RemoteWanted,
    /// A client has connected, and got these addresses.
    Connected(Vec<IpAddr>),
    /// A client has lost its server, for the named reason.
    Reconnecting(String),
    /// The bytes of a connection so far.
    Traffic {
        /// The ID of a server's client.
        client: Option<u64>,
        /// The bytes from the peer.
        received: u64,
        /// The bytes to the peer.
        sent: u64,
    },
    /// A server's client with this ID has taken a step.
    Client(u64, Step, Environment),
}

/// Assembles notices from lines.
#[derive(Default)]
pub struct Parser {
    incomplete: Option<(u64, Step, Environment)>,
}

impl Parser {
    /// Reads one line without its end. Returns the notice that it completes.
    pub fn read(&mut self, line: &str) -> Option<Notice> {
        let (kind, rest) = line.strip_prefix('>')?.split_once(':')?;
        if kind == "CLIENT"
            && let Some(variable) = rest.strip_prefix("ENV,")
        {
            return self.read_variable(variable);
        }
        let fields: Vec<_> = rest.split(',').collect();
        let traffic = |client, received: &str, sent: &str| {
            Some(Notice::Traffic {
                client,
                received: received.parse().ok()?,
                sent: sent.parse().ok()?,
            })
        };
        let (client, step) = match (kind, fields.as_slice()) {
            ("HOLD", _) => return Some(Notice::Hold),
            ("REMOTE", _) => return Some(Notice::RemoteWanted),
            ("STATE", [_, "CONNECTED", _, ipv4, rest @ ..]) => {
                return Some(Notice::Connected(
                    [ipv4]
                        .into_iter()
                        .chain(rest.get(4))
                        .flat_map(|it| it.parse())
                        .collect(),
                ));
            }
            ("STATE", [_, "RECONNECTING", reason, ..]) => {
                return Some(Notice::Reconnecting((*reason).to_owned()));
            }
            ("BYTECOUNT", [received, sent]) => return traffic(None, received, sent),
            ("BYTECOUNT_CLI", [client, received, sent]) => {
                return traffic(Some(client.parse().ok()?), received, sent);
            }
            ("CLIENT", ["CONNECT", client, key]) => (client, Step::Login(key.parse().ok()?)),
            ("CLIENT", ["REAUTH", client, key]) => (client, Step::Rekey(key.parse().ok()?)),
            ("CLIENT", ["ESTABLISHED", client]) => (client, Step::Established),
            ("CLIENT", ["DISCONNECT", client]) => (client, Step::Disconnected),
            _ => return None,
        };
        self.incomplete = client
            .parse()
            .ok()
            .map(|it| (it, step, Environment::default()));
        None
    }

    fn read_variable(&mut self, variable: &str) -> Option<Notice> {
        if variable == "END" {
            return self
                .incomplete
                .take()
                .map(|(client, step, environment)| Notice::Client(client, step, environment));
        }
        let (name, value) = variable.split_once('=')?;
        let variables = &mut self.incomplete.as_mut()?.2.0;
        // A client chooses these, and could displace the others.
        if !name.starts_with("IV_") && !name.starts_with("UV_") && variables.len() < MAX_VARIABLES {
            variables
                .entry(name.to_owned())
                .and_modify(String::clear)
                .or_insert_with(|| value.to_owned());
        }
        None
    }
}

/// A connection to the daemon.
pub(super) struct Management {
    lines: Split<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
    parser: Parser,
}

impl Management {
    pub(super) fn new(stream: UnixStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self {
            lines: BufReader::new(reader).split(b'\n'),
            writer,
            parser: Parser::default(),
        }
    }

    /// Waits for a line, and returns the notice that it completes; `None` once the socket is closed. Cancel safe.
    pub(super) async fn next_line(&mut self) -> Option<Option<Notice>> {
        let line = self.lines.next_segment().await.ok()??;
        Some(
            self.parser
                .read(String::from_utf8_lossy(&line).trim_end_matches('\r')),
        )
    }

    pub(super) async fn send(&mut self, commands: &[String]) -> io::Result<()> {
        let text: String = commands.iter().flat_map(|it| [it, "\n"]).collect();
        tokio::time::timeout(WRITE_TIMEOUT, self.writer.write_all(text.as_bytes())).await?
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str) -> Vec<Notice> {
        let mut parser = Parser::default();
        text.split('\n').filter_map(|it| parser.read(it)).collect()
    }

    #[test]
    fn a_client_gets_both_addresses_and_not_those_of_its_socket() {
        let notices =
            read(">STATE:1,CONNECTED,SUCCESS,10.8.0.2,192.0.2.1,1194,192.0.2.2,1194,fd00::2");
        assert!(
            notices
                == [Notice::Connected(vec![
                    "10.8.0.2".parse().unwrap(),
                    "fd00::2".parse().unwrap()
                ])]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_password_stays_one_value(password in "(END|>CLIENT:ENV,|username=|[ -~]){1,12}", client: u64, key: u32) {
            let notices = read(&format!(
                ">CLIENT:CONNECT,{client},{key}\n>CLIENT:ENV,username=ann\n>CLIENT:ENV,password={password}\n>CLIENT:ENV,END"
            ));
            let variables = [("username", "ann"), ("password", &password)].map(|(name, value)| (name.to_owned(), value.to_owned()));
            prop_assert!(notices == [Notice::Client(client, Step::Login(key), Environment(variables.into()))]);
        }
    }
}
