//! Finds the user behind the credentials of an OpenVPN client, and the options for that user.

use std::collections::BTreeSet;
use std::net::IpAddr;

use config::valid::RemoteAccess;
use ipnet::IpNet;
use ring::digest::{SHA256, digest};

use crate::openvpn::management::Environment;
use crate::roster::Roster;

/// The longest chain of certificates that OpenVPN accepts.
const MAX_CHAIN_LENGTH: usize = 16;
/// Makes a device without an IPv6 address in the tunnel refuse IPv6, which would otherwise go around it.
const BLOCK_IPV6: [&str; 3] = [
    "ifconfig-ipv6 fd15:53b6:dead::2/64 fd15:53b6:dead::1",
    "redirect-gateway ipv6",
    "block-ipv6",
];

/// The issuer's common name and the serial numbers of each revocation list.
///
/// OpenVPN's own check refuses all users once a list is past its date, and keeps a revoked one connected.
#[derive(Default)]
pub(super) struct RevokedCertificates {
    lists: Vec<(Option<String>, BTreeSet<String>)>,
    has_unreadable_list: bool,
}

impl RevokedCertificates {
    pub(super) fn of(access: &RemoteAccess) -> Self {
        let parsed = access
            .revocation_lists
            .iter()
            .flat_map(|it| x509_parser::parse_x509_crl(&it.0));
        let lists: Vec<_> = parsed
            .map(|(_, list)| {
                let issuer = list
                    .issuer()
                    .iter_common_name()
                    .next()
                    .and_then(|it| it.as_str().ok());
                (
                    issuer.map(str::to_owned),
                    list.iter_revoked_certificates()
                        .map(|it| it.serial().to_string())
                        .collect(),
                )
            })
            .collect();
        Self {
            has_unreadable_list: lists.len() < access.revocation_lists.len(),
            lists,
        }
    }

    fn include_chain_of(&self, client: &Environment) -> bool {
        (0..MAX_CHAIN_LENGTH).any(|depth| {
            let (serial, issuer) = (
                client.get(&format!("tls_serial_{depth}")),
                client.get(&format!("X509_{}_CN", depth + 1)),
            );
            // Two programs may print other characters differently. A root has no issuer.
            let may_be_issuer = |name: &Option<String>| match (name.as_deref(), issuer) {
                (Some(name), Some(issuer)) => name == issuer || !name.is_ascii(),
                (None, _) => true,
                (Some(_), None) => depth == 0,
            };
            serial.is_some_and(|serial| {
                self.lists
                    .iter()
                    .any(|(name, serials)| serials.contains(serial) && may_be_issuer(name))
            })
        })
    }
}

/// What remains to be checked of a login.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Proof {
    Complete,
    Radius,
}

pub(super) struct Admission<'a> {
    pub(super) access: &'a RemoteAccess,
    pub(super) roster: &'a Roster,
    pub(super) revoked: &'a RevokedCertificates,
}

impl Admission<'_> {
    /// The user's name in lower case, or why `client` is refused. The daemon has verified its certificate, if any.
    pub(super) fn decide(&self, client: &Environment) -> Result<(String, Proof), &'static str> {
        let has_certificate = !self.access.authorities.is_empty();
        let holder = client
            .get("X509_0_CN")
            .filter(|_| has_certificate)
            .map(str::to_ascii_lowercase);
        let password_of = |name: &str| self.roster.user(name)?.password.as_ref();
        let login = client.get("username").map(str::to_ascii_lowercase);
        let login = login.filter(|it| self.access.radius.is_some() || password_of(it).is_some());
        let name = login
            .clone()
            .or_else(|| holder.clone())
            .ok_or("there is no such user")?;
        if self.revoked.has_unreadable_list {
            return Err("a revocation-list cannot be read");
        } else if self.revoked.include_chain_of(client) {
            return Err("its certificate is revoked");
        } else if holder.is_some_and(|it| it != name && self.roster.user(&it).is_some()) {
            return Err("its certificate belongs to another user");
        } else if !self.roster.admits(&name) {
            return Err("the user is not listed, is disabled or has expired");
        }
        // The time of comparing two digests tells nothing about the password.
        let hash = |text: &str| digest(&SHA256, text.as_bytes());
        let typed = client.get("password").filter(|_| login.is_some());
        match (password_of(&name), typed) {
            (Some(password), Some(typed)) if hash(&password.0).as_ref() == hash(typed).as_ref() => {
                Ok((name, Proof::Complete))
            }
            (None, Some(_)) => Ok((name, Proof::Radius)),
            (None, None) if self.access.radius.is_none() => Ok((name, Proof::Complete)),
            (Some(_) | None, _) => Err("its password is missing or wrong"),
        }
    }

    /// The options of the connection of the user `name`; none if it has no address.
    pub(super) fn options(&self, name: &str) -> Vec<String> {
        let (access, user, addresses) = (
            self.access,
            self.roster.user(name),
            self.roster.addresses_of(name),
        );
        let own_for = |ip: &IpAddr| access.own_addresses.iter().find(|it| it.contains(ip));
        let mut options: Vec<_> = (addresses.iter())
            .filter_map(|ip| {
                Some(match own_for(ip)? {
                    IpNet::V4(own) => format!("ifconfig-push {ip} {}", own.netmask()),
                    IpNet::V6(own) => format!(
                        "ifconfig-ipv6-push {ip}/{} {}",
                        own.prefix_len(),
                        own.addr()
                    ),
                })
            })
            .collect();
        if options.is_empty() {
            return options;
        }
        let route = |keyword, network: &IpNet| match network {
            IpNet::V4(network) => format!("{keyword} {} {}", network.network(), network.netmask()),
            IpNet::V6(network) => format!("{keyword}-ipv6 {network}"),
        };
        options.extend(
            user.into_iter()
                .flat_map(|it| &it.remote_networks)
                .map(|it| route("iroute", it)),
        );

        let (has_ipv6, mut pushed) = (addresses.iter().any(IpAddr::is_ipv6), Vec::new());
        for network in access.routes_for(user) {
            match (network, network.prefix_len()) {
                (IpNet::V4(_), 0) => pushed.push("redirect-gateway def1".to_owned()),
                (IpNet::V6(_), 0) if has_ipv6 => pushed.push("redirect-gateway ipv6".to_owned()),
                (IpNet::V6(_), 0) => pushed.extend(BLOCK_IPV6.map(str::to_owned)),
                (IpNet::V6(_), _) if !has_ipv6 => {}
                _ if access.own_addresses.iter().any(|it| it.trunc() == network) => {}
                _ => pushed.push(route("route", &network)),
            }
        }
        pushed.extend(
            access
                .dns_servers
                .iter()
                .map(|it| format!("dhcp-option DNS {it}")),
        );
        pushed.extend(
            access
                .dns_domains
                .iter()
                .map(|it| format!("dhcp-option DOMAIN {it}")),
        );
        options.extend(pushed.iter().map(|it| format!("push \"{it}\"")));
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roster::tests::access;

    /// Decides on `variables` such as `username=ann`. The authority "ca" has revoked the number 7.
    fn decide(settings: &str, variables: &str) -> Option<(String, Proof)> {
        let (access, mut roster) = (access(settings), Roster::default());
        roster.configure(&access, crate::AssignedAddresses::new());
        let revoked = RevokedCertificates {
            lists: vec![(Some("ca".to_owned()), ["7".to_owned()].into())],
            has_unreadable_list: false,
        };
        let variables = variables.split(' ').filter_map(|it| it.split_once('='));
        let client = Environment(
            variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        );
        Admission {
            access: &access,
            roster: &roster,
            revoked: &revoked,
        }
        .decide(&client)
        .ok()
    }

    #[test]
    fn a_login_needs_every_credential_that_its_user_has() {
        let passwords =
            "user Ann password secret\nuser off password secret\nuser off enabled false";
        let both = format!("{passwords}\nca-certificate MAIwAA==\nuser bob enabled true");
        let radius =
            format!("{both}\nradius server 192.0.2.9\nradius secret s\nadmit-unlisted-users true");
        let (complete, by_radius) = (
            |it: &str| Some((it.to_owned(), Proof::Complete)),
            |it: &str| Some((it.to_owned(), Proof::Radius)),
        );
        for (settings, variables, expected) in [
            (passwords, "username=ANN password=secret", complete("ann")),
            (passwords, "username=ann password=Secret", None),
            (passwords, "username=ann", None),
            (passwords, "username=off password=secret", None),
            (passwords, "username=cy password=secret X509_0_CN=ann", None),
            (&both, "X509_0_CN=bob", complete("bob")),
            (&both, "X509_0_CN=ann", None),
            (&both, "X509_0_CN=cy username=bob password=x", None),
            (&both, "X509_0_CN=off username=ann password=secret", None),
            (&both, "X509_0_CN=bob tls_serial_0=7 X509_1_CN=ca", None),
            (
                &both,
                "X509_0_CN=bob tls_serial_0=7 X509_1_CN=another",
                complete("bob"),
            ),
            (
                &both,
                "X509_0_CN=bob tls_serial_0=8 X509_1_CN=ca tls_serial_1=7",
                complete("bob"),
            ),
            (
                &radius,
                "X509_0_CN=laptop username=cy password=x",
                by_radius("cy"),
            ),
            (&radius, "X509_0_CN=bob", None),
            (&radius, "X509_0_CN=bob username=bob", None),
            (
                &radius,
                "X509_0_CN=laptop username=OFF password=secret",
                None,
            ),
        ] {
            assert_eq!(decide(settings, variables), expected, "{variables}");
        }
    }
}
