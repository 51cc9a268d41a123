//! Sends an SNMP trap or inform.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_snmp::{
    Auth, AuthProtocol, Client, Oid, PrivProtocol, UdpTransport, UsmConfig, Value, VarBind,
};
use config::valid::{SnmpAuthentication, TrapReceiver};

use crate::Network;
use crate::network::best_path;

/// The subtree of the notification and its objects, beside the agent's HA status.
const NOTIFICATIONS: [u32; 10] = [1, 3, 6, 1, 4, 1, 8072, 9999, 9999, 2];
/// The size of an `SnmpAdminString` (RFC 3411), which keeps the message in one packet.
const MAX_STRING_BYTES: usize = 255;
/// A manager records each copy of an inform, so one is repeated only after a long wait.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends the notification `.0.1` with the strings `fields` as the objects `.1.1.0`, `.1.2.0` and so on.
pub async fn send(
    network: &dyn Network,
    settings: &TrapReceiver,
    uptime: Duration,
    fields: &[&str],
) -> Result<()> {
    let path = best_path(network, &settings.server).await?;
    let transport = UdpTransport::bind(SocketAddr::new(path.source, 0).to_string()).await?;
    let manager = SocketAddr::new(path.destination, settings.port);
    let client =
        Client::builder(manager, identity(settings)?).request_timeout(ACKNOWLEDGEMENT_TIMEOUT);
    let client = client
        .retry(async_snmp::Retry::none())
        .build_with(&transport)
        .await?;
    let below = |tail: &[u32]| Oid::from_slice(&[&NOTIFICATIONS, tail].concat());
    let objects = (1..).zip(fields).map(|(number, text)| {
        let text = text
            .get(..text.floor_char_boundary(MAX_STRING_BYTES))
            .unwrap_or_default();
        VarBind::new(
            below(&[1, number, 0]),
            Value::OctetString(text.to_owned().into()),
        )
    });
    let ticks = u32::try_from(uptime.as_millis() / 10 % (1 << 32))?;
    if settings.is_inform {
        client
            .send_inform(&below(&[0, 1]), ticks, objects.collect())
            .await?;
    } else {
        client
            .send_trap(&below(&[0, 1]), ticks, objects.collect())
            .await?;
    }
    Ok(())
}

fn identity(settings: &TrapReceiver) -> Result<Auth> {
    if let Some(community) = &settings.community {
        return Ok(Auth::v2c(community.0.clone()));
    }
    let user = settings
        .users
        .first()
        .context("there is neither a community nor a user")?;
    let hash = match user.authentication {
        SnmpAuthentication::Sha1 => AuthProtocol::Sha1,
        SnmpAuthentication::Sha256 => AuthProtocol::Sha256,
        SnmpAuthentication::Sha512 => AuthProtocol::Sha512,
    };
    let (authentication, privacy) = (&user.authentication_password.0, &user.privacy_password.0);
    let user = UsmConfig::new(user.name.to_string());
    Ok(user
        .auth_priv(hash, authentication, PrivProtocol::Aes128, privacy)?
        .into())
}
