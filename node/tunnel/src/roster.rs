//! Decides who may connect to a server, and with which addresses. It performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use config::valid::{RemoteAccess, VpnUser};
use ipnet::IpNet;
use types::Instant;

use crate::{AssignedAddresses, DownReason, PeerStatus};

/// How long an unlisted user's addresses stay reserved without a connection.
const HOLD_TIME: Duration = Duration::from_mins(10);
/// The most unlisted users that have addresses.
pub(crate) const MAX_UNLISTED_USERS: usize = config::schema::remote_access::MAX_VPN_USERS;

/// The users of a server. All names are in lower case.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    listed: BTreeMap<String, VpnUser>,
    admits_unlisted_users: bool,
    own_addresses: Vec<IpNet>,
    leases: AssignedAddresses,
    /// When the holder of each lease was last connected.
    seen_at: BTreeMap<String, Instant>,
}

impl Roster {
    /// Applies `access`, and keeps those of `leases` that still fit.
    pub(crate) fn configure(&mut self, access: &RemoteAccess, leases: AssignedAddresses) {
        self.listed = access
            .users
            .iter()
            .map(|it| (it.name.as_str().to_ascii_lowercase(), it.clone()))
            .collect();
        self.admits_unlisted_users = access.admits_unlisted_users;
        self.own_addresses.clone_from(&access.own_addresses);
        self.leases.clear();
        let mut taken = self.taken();
        for (name, addresses) in leases {
            let is_wanted = self
                .listed
                .get(&name)
                .map_or(self.admits_unlisted_users, |it| it.addresses.is_empty());
            if is_wanted
                && addresses
                    .iter()
                    .all(|it| self.is_in_subnet(*it) && taken.insert(*it))
            {
                self.leases.insert(name, addresses);
            }
        }
        let lacking = self
            .listed
            .iter()
            .filter(|(name, it)| it.addresses.is_empty() && !self.leases.contains_key(*name));
        let assigned: Vec<_> = lacking
            .map(|it| it.0.clone())
            .zip(self.free_addresses())
            .collect();
        self.leases.extend(assigned);
    }

    fn is_in_subnet(&self, address: IpAddr) -> bool {
        self.own_addresses.iter().any(|it| it.contains(&address))
    }

    fn taken(&self) -> BTreeSet<IpAddr> {
        let fixed = self.listed.values().flat_map(|it| &it.addresses);
        let own = self
            .own_addresses
            .iter()
            .flat_map(|it| [it.addr(), it.network()]);
        fixed
            .chain(self.leases.values().flatten())
            .copied()
            .chain(own)
            .collect()
    }

    /// The addresses for further users: for each, one of every subnet.
    pub(crate) fn free_addresses(&self) -> impl Iterator<Item = Vec<IpAddr>> + use<> {
        let taken = self.taken();
        let mut subnets: Vec<_> = self.own_addresses.iter().map(IpNet::hosts).collect();
        std::iter::from_fn(move || {
            subnets
                .iter_mut()
                .map(|hosts| hosts.find(|it| !taken.contains(it)))
                .collect()
        })
    }

    pub(crate) const fn leases(&self) -> &AssignedAddresses {
        &self.leases
    }

    pub(crate) fn user(&self, name: &str) -> Option<&VpnUser> {
        self.listed.get(name)
    }

    /// The listed users, and the unlisted ones that have addresses.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.listed.keys().chain(
            self.leases
                .keys()
                .filter(|it| !self.listed.contains_key(*it)),
        )
    }

    pub(crate) fn admits(&self, name: &str) -> bool {
        self.user(name)
            .map_or(self.admits_unlisted_users && !name.is_empty(), |it| {
                it.is_enabled
            })
    }

    /// The addresses of `name`; none unless the user may connect.
    pub(crate) fn addresses_of(&self, name: &str) -> &[IpAddr] {
        let fixed = || self.user(name).map(|it| &it.addresses);
        self.leases
            .get(name)
            .or_else(fixed)
            .filter(|_| self.admits(name))
            .map_or(&[], Vec::as_slice)
    }

    /// Gives an unlisted user without addresses the `chosen` ones if they are free, or by default the next ones.
    pub(crate) fn assign(&mut self, name: &str, chosen: Option<&[IpAddr]>) {
        if !self.admits(name)
            || self.user(name).is_some()
            || self.leases.contains_key(name)
            || self.room() == 0
        {
            return;
        }
        let taken = self.taken();
        let addresses = chosen
            .map(<[_]>::to_vec)
            .or_else(|| self.free_addresses().next());
        let are_free = |all: &Vec<IpAddr>| {
            !all.is_empty()
                && all
                    .iter()
                    .all(|it| self.is_in_subnet(*it) && !taken.contains(it))
        };
        if let Some(addresses) = addresses.filter(are_free) {
            self.leases.insert(name.to_owned(), addresses);
        }
    }

    /// How many more unlisted users may get addresses.
    pub(crate) fn room(&self) -> usize {
        let limit = if self.admits_unlisted_users {
            MAX_UNLISTED_USERS
        } else {
            0
        };
        limit.saturating_sub(self.names().count() - self.listed.len())
    }

    /// Frees the addresses of the unlisted users who have been away for the hold time.
    pub(crate) fn expire(&mut self, is_connected: impl Fn(&str) -> bool, now: Instant) {
        let seen_at = &mut self.seen_at;
        self.leases.retain(|name, _| {
            let at = seen_at.entry(name.clone()).or_insert(now);
            if is_connected(name) {
                *at = now;
            }
            self.listed.contains_key(name) || now < *at + HOLD_TIME
        });
        seen_at.retain(|name, _| self.leases.contains_key(name));
    }

    /// The states of the `connected` users, and of the other enabled ones.
    pub(crate) fn statuses(&self, mut connected: BTreeMap<String, PeerStatus>) -> Vec<PeerStatus> {
        for (name, user) in self.listed.iter().filter(|it| it.1.is_enabled) {
            let detail = if self.addresses_of(name).is_empty() {
                "the tunnel's subnet has no free address"
            } else {
                ""
            };
            let idle = || PeerStatus::new(name, Some(DownReason::Idle), detail);
            connected.entry(name.clone()).or_insert_with(idle).name = user.name.clone();
        }
        connected.into_values().collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An OpenVPN server for 198.19.7.0/29 with the further `settings`.
    pub(crate) fn access(settings: &str) -> RemoteAccess {
        let text = format!(
            "{}config authority router pair tunnel t\naddress 198.19.7.1 prefix-length 29\nopenvpn-server\n\
             certificate MAIwAA==\nprivate-key MAMCAQA=\n{settings}\nexit\nexit\n",
            include_str!("../../../proto/config/examples/pair.conf")
        );
        config::check(&text).unwrap().routers()[0].tunnels[0]
            .remote_access()
            .unwrap()
            .clone()
    }

    const USERS: &str = "ca-certificate MAIwAA==\nadmit-unlisted-users true\nuser Ann enabled true\nuser bob address 198.19.7.2";

    fn host(last: u8) -> [IpAddr; 1] {
        [[198, 19, 7, last].into()]
    }

    #[test]
    fn users_keep_their_addresses_unless_the_configuration_takes_them() {
        let mut roster = Roster::default();
        roster.configure(&access(USERS), AssignedAddresses::new());
        roster.assign("cy", None);
        roster.assign("di", Some(&host(3)));
        assert_eq!(
            ["ann", "bob", "cy", "di"].map(|it| roster.addresses_of(it)),
            [&host(3)[..], &host(2), &host(4), &[]]
        );

        let mut successor = Roster::default();
        successor.configure(
            &access(&format!("{USERS}\nuser al address 198.19.7.3")),
            roster.leases().clone(),
        );
        assert_eq!(
            ["al", "ann", "cy"].map(|it| successor.addresses_of(it)),
            [host(3), host(5), host(4)]
        );
    }

    #[test]
    fn a_full_subnet_has_room_again_after_the_hold_time() {
        let mut roster = Roster::default();
        roster.configure(&access(USERS), AssignedAddresses::new());
        for name in ["a", "b", "c", "d"] {
            roster.assign(name, None);
        }
        assert_eq!(roster.addresses_of("d"), [] as [IpAddr; 0]);
        for now in [Instant::START, Instant::START + HOLD_TIME] {
            roster.expire(|it| it != "b" && it != "ann", now);
        }
        roster.assign("d", None);
        assert_eq!(
            ["ann", "d"].map(|it| roster.addresses_of(it)),
            [host(3), host(5)]
        );
    }
}
