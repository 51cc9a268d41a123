//! Builds the VICI messages that give charon the users of an IKEv2 server.
//!
//! charon takes a user's address from the pools of its connection. So each address is a pool, and each known user has
//! connections that name only its own. Unknown users match a last connection, which has the free addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use config::valid::{Ikev2Server, RemoteAccess};
use ipnet::IpNet;

use super::connection::{child, ike_proposals, typed};
use super::kernel::Backend;
use super::vici::Message;
use crate::roster::Roster;

/// Devices replace their keys sooner, and Windows behind a NAT refuses when the server does.
const KEY_LIFETIME: Duration = Duration::from_hours(30);
const DPD_INTERVAL_S: &str = "60";
/// `INTERNAL_DNS_DOMAIN` (RFC 8598).
const DNS_DOMAIN_ATTRIBUTE: &str = "25";

/// Pools come first, because connections name them.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Kind {
    Pool,
    Connection,
}

impl Kind {
    pub(super) const fn load_command(self) -> &'static str {
        match self {
            Self::Pool => "load-pool",
            Self::Connection => "load-conn",
        }
    }

    pub(super) const fn unload_command(self) -> &'static str {
        match self {
            Self::Pool => "unload-pool",
            Self::Connection => "unload-conn",
        }
    }
}

/// The content of pools and connections, by name.
pub(super) type Objects = BTreeMap<(Kind, String), Message>;

/// The order in which charon tries connections. It prefers the one whose `remote_addrs` has the longest prefix, so
/// each rank lists all addresses in prefixes of its own length.
#[derive(Clone, Copy)]
enum Rank {
    AnyUser = 0,
    KnownUser = 1,
    Login = 2,
}

impl Rank {
    fn remote_addresses(self) -> Vec<String> {
        let all = [
            IpNet::V4(ipnet::Ipv4Net::default()),
            IpNet::V6(ipnet::Ipv6Net::default()),
        ];
        all.iter()
            .flat_map(|it| it.subnets(self as u8))
            .flatten()
            .map(|it| it.to_string())
            .collect()
    }
}

/// The commands that load the credentials, with their arguments.
pub(super) fn credentials(access: &RemoteAccess) -> Vec<(&'static str, Message)> {
    let certificates = access
        .issuers
        .iter()
        .chain(&access.authorities)
        .chain([&access.certificate]);
    let lists = access
        .revocation_lists
        .iter()
        .map(|it| typed("x509crl", &it.0));
    let passwords = access.users.iter().filter_map(|user| {
        let (name, password) = (user.name.as_str(), user.password.as_ref()?);
        Some((
            "load-shared",
            typed("eap", password.0.as_bytes())
                .with("id", name)
                .with_list("owners", [name]),
        ))
    });
    // The lists come first, so that no revoked certificate passes in between.
    let public = lists
        .chain(certificates.map(|it| typed("x509", &it.0)))
        .map(|it| ("load-cert", it));
    public
        .chain([("load-key", typed("any", &access.private_key.0))])
        .chain(passwords)
        .collect()
}

/// The pools and connections of the users of `roster`.
pub(super) fn objects(settings: &Ikev2Server, roster: &Roster, backend: Backend) -> Objects {
    let (access, objects) = (&settings.access, Objects::new());
    let mut all = Builder {
        settings,
        backend,
        objects,
    };
    let method = access
        .radius
        .as_ref()
        .map_or("eap-mschapv2", |_| "eap-radius");
    let eap = |id: &str| Message::default().with("auth", method).with("eap_id", id);
    let authorities = access.authorities.iter().map(|it| &it.0);
    let certificate = Message::default()
        .with("auth", "pubkey")
        .with_list("cacerts", authorities);

    // Only a connection for any identity asks for the login name. No user is in this group, so charon then changes to
    // the first connection that the name matches.
    let login = eap("%any").with_list("groups", ["none"]);
    all.add("login", Rank::Login, login, (&[], &[]));
    for name in roster.names() {
        let user = roster.user(name);
        // strongSwan would read such a name as a pattern.
        if user.is_none()
            && (name.contains(['*', '%', '=', ':', '/']) || name.parse::<IpAddr>().is_ok())
        {
            continue;
        }
        let own = (roster.addresses_of(name), &access.routes_for(user)[..]);
        let name = user.map_or(name.as_str(), |it| it.name.as_str());
        if access.radius.is_some() || user.is_some_and(|it| it.password.is_some()) {
            all.add(&format!("login {name}"), Rank::KnownUser, eap(name), own);
        }
        let ids = [name.to_owned(), format!("CN={name}")];
        for id in ids.iter().filter(|_| !access.authorities.is_empty()) {
            let remote = certificate.clone().with("id", id);
            all.add(&format!("certificate {id}"), Rank::KnownUser, remote, own);
        }
    }
    let free: Vec<_> = roster
        .free_addresses()
        .take(roster.room())
        .flatten()
        .collect();
    let rest = (&free[..], &access.routes_for(None)[..]);
    if access.admits_unlisted_users && access.radius.is_some() {
        all.add("any login", Rank::AnyUser, eap("%any"), rest);
    }
    if access.admits_unlisted_users && !access.authorities.is_empty() {
        all.add("any certificate", Rank::AnyUser, certificate, rest);
    }
    all.objects
}

struct Builder<'a> {
    settings: &'a Ikev2Server,
    backend: Backend,
    objects: Objects,
}

impl Builder<'_> {
    /// Adds a connection for the users that match `remote`, with their addresses and routes.
    fn add(
        &mut self,
        name: &str,
        rank: Rank,
        remote: Message,
        (addresses, routes): (&[IpAddr], &[IpNet]),
    ) {
        let (settings, objects) = (self.settings, &mut self.objects);
        objects.extend(
            addresses
                .iter()
                .map(|it| ((Kind::Pool, it.to_string()), pool(&settings.access, *it))),
        );
        let mut connection = connection(settings, rank).with_section("remote", remote);
        // Without a pool, a child SA would be for the device's public address.
        if !addresses.is_empty() {
            let child = child(&settings.esp_proposals, KEY_LIFETIME, self.backend)
                .with_list("local_ts", routes.iter().map(IpNet::to_string));
            connection = connection.with_list("pools", addresses.iter().map(IpAddr::to_string));
            connection =
                connection.with_section("children", Message::default().with_section("user", child));
        }
        objects.insert((Kind::Connection, name.to_owned()), connection);
    }
}

fn pool(access: &RemoteAccess, address: IpAddr) -> Message {
    Message::default()
        .with("addrs", IpNet::from(address).to_string())
        .with_list("dns", access.dns_servers.iter().map(IpAddr::to_string))
        .with_list(DNS_DOMAIN_ATTRIBUTE, &access.dns_domains)
}

fn connection(settings: &Ikev2Server, rank: Rank) -> Message {
    let access = &settings.access;
    let local = Message::default()
        .with("auth", "pubkey")
        .with_list("certs", [&access.certificate.0])
        .with(
            "id",
            access
                .public_address
                .as_ref()
                .map_or_default(ToString::to_string),
        );
    Message::default()
        .with("version", "2")
        .with_list("remote_addrs", rank.remote_addresses())
        .with_list("proposals", ike_proposals(&settings.ike_proposals))
        .with("rekey_time", KEY_LIFETIME.as_secs().to_string())
        .with("dpd_delay", DPD_INTERVAL_S)
        .with("send_cert", "always")
        .with("send_certreq", (!access.authorities.is_empty()).to_string())
        .with("unique", "replace")
        .with_section("local", local)
}
