//! The pair and its provider, and the checks that the cases share.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use integration::sockets::{Connection, connect_client_to_server};
use integration::{Pair, wait};
use lab::pppoe::{AccessConcentrator, ConcentratorOptions};
use lab::sandbox::Sandbox;
use lab::site::{RouterSpec, Site, scenario};
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, WAN_ADDRESS};
use lab::topology::pppoe::{provider_options, start_provider, with_pppoe_uplink};
use serde_json::Value;

use crate::router;

/// The path of the uplink on both nodes, for [`RouterSpec::settings`].
pub(super) const UPLINK: &str = "router pair node NODE device-interface wan network-interface wan";
/// The address that the provider assigns in place of [`WAN_ADDRESS`].
pub(super) const NEW_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 19, 113, 77);

/// The default router with a PPPoE uplink.
pub(super) fn pppoe_router() -> RouterSpec {
    router()
        .vrrp_interval_ms(250)
        .edit_config(with_pppoe_uplink)
}

pub(super) struct RigOptions {
    pub(super) router: RouterSpec,
    pub(super) provider: ConcentratorOptions,
}

impl Default for RigOptions {
    fn default() -> Self {
        Self::with_router(pppoe_router())
    }
}

impl RigOptions {
    pub(super) fn with_router(router: RouterSpec) -> Self {
        let provider = provider_options();
        Self { router, provider }
    }

    pub(super) fn with_settings(settings: &str) -> Self {
        Self::with_router(pppoe_router().settings(settings))
    }

    /// Builds the network, starts the provider and runs `script`. Prints the state of both ends if it fails.
    pub(super) fn run(
        self,
        sandbox: &Sandbox,
        script: impl FnOnce(&mut Rig) -> Result<()>,
    ) -> Result<()> {
        let pair = Pair::build(sandbox, self.router)?;
        let mut rig = Rig {
            provider: start_provider(&pair.network, self.provider)?,
            pair,
            public_address: WAN_ADDRESS,
        };
        scenario::supervise(&mut rig, script).inspect_err(|_| {
            let (session, counters) = (rig.provider.session(), rig.provider.counters());
            println!("provider: {session:?}, {counters:?}");
        })
    }
}

pub(super) struct Rig {
    pub(super) pair: Pair,
    pub(super) provider: AccessConcentrator,
    public_address: Ipv4Addr,
}

impl AsMut<Site> for Rig {
    fn as_mut(&mut self) -> &mut Site {
        &mut self.pair
    }
}

impl Rig {
    /// Starts all members, waits until the pair has dialed and is protected, and returns the active side.
    pub(super) fn start(&mut self) -> Result<Side> {
        self.pair.start_members()?;
        self.wait_until_protected()
    }

    /// Ends the session, and makes the provider assign [`NEW_ADDRESS`].
    pub(super) fn renumber(&mut self) -> Result<()> {
        self.public_address = NEW_ADDRESS;
        self.provider.set_client_address(NEW_ADDRESS)
    }

    /// Waits until both nodes have the provider's session and report `protected`. Returns the active side.
    pub(super) fn wait_until_protected(&mut self) -> Result<Side> {
        self.pair.wait_until_ready()?;
        for side in Side::BOTH {
            self.wait_for_session(side)?;
            self.pair.wait_for_ha_verdict(side, "protected")?;
        }
        self.pair.wait_until_ready()
    }

    /// Waits until a node shows the provider's current session and address.
    pub(super) fn wait_for_session(&self, side: Side) -> Result<()> {
        wait::until_true(&format!("the session on node {}", side.name()), || {
            let (uplink, session) = (
                self.uplink(side)?,
                self.provider.session().filter(|it| it.has_ipv4),
            );
            ensure!(
                session
                    .is_some_and(|it| uplink.pointer("/pppoe/session_id") == Some(&it.id.into()))
                    && string_field(&uplink, "state") == "up"
                    && array_field(&uplink, "addresses")
                        .contains(&format!("{}/32", self.public_address).into()),
                "the provider has {session:?}, and the node {uplink}"
            );
            Ok(true)
        })
    }

    /// Waits until both nodes show the uplink as down with `error`, and name it in a failed check.
    pub(super) fn wait_for_reported_error(&self, error: &str) -> Result<()> {
        Side::BOTH.into_iter().try_for_each(|side| {
            wait::until_true(&format!("node {} to report '{error}'", side.name()), || {
                let (uplink, ha) = (self.uplink(side)?, self.pair.show(side, "ha")?);
                ensure!(
                    string_field(&uplink, "state") == "down"
                        && string_field(&uplink, "last_error").contains(error),
                    "{uplink}"
                );
                let is_named = array_field(&ha, "checks")
                    .iter()
                    .any(|it| string_field(it, "found").contains("wan"));
                ensure!(
                    is_named && string_field(&ha, "verdict") != "protected",
                    "{ha}"
                );
                Ok(true)
            })
        })
    }

    /// The PPPoE uplink's entry in `show uplinks`.
    pub(super) fn uplink(&self, side: Side) -> Result<Value> {
        self.pair.uplink(side, "wan")
    }

    /// Opens a TCP connection to the server, which must see the assigned address, and transfers data on it.
    pub(super) fn connect(&self) -> Result<Connection> {
        let (client, server, source) = connect_client_to_server(&self.pair.network, SERVER.into())
            .context("a new connection")?;
        ensure!(
            source.ip() == self.public_address,
            "the server sees {source}"
        );
        Connection::checked(client, server)
    }

    /// Fails unless the provider has seen `count` sessions and authentications, and only valid PPPoE frames from one
    /// MAC address.
    pub(super) fn expect_sessions(&self, count: u64) -> Result<()> {
        let seen = self.provider.counters();
        ensure!(
            (seen.sessions, seen.authentications) == (count, count),
            "expected {count} sessions: {seen:?}"
        );
        self.expect_only_pppoe_from_one_mac()
    }

    pub(super) fn expect_only_pppoe_from_one_mac(&self) -> Result<()> {
        let seen = self.provider.counters();
        ensure!(
            (
                seen.source_macs.len(),
                seen.non_pppoe_frames,
                seen.malformed_frames
            ) == (1, 0, 0),
            "expected only valid PPPoE frames from one MAC address: {seen:?}"
        );
        Ok(())
    }
}
