//! Notifications by mail, webhook and SNMP trap.

use core::time::Duration;

use types::alarm::Severity;
use types::{ClusterVersion, Name};

use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::directory::SERVER_AUTHORITY;
use super::snmp::{AUTHENTICATION_PASSWORD, AUTHENTICATION_PROTOCOL, PRIVACY_PASSWORD};
use super::telemetry::{HEADER, HEADER_SECRET};
use super::{DESCRIPTION, Kind, Leaf};
use crate::valid::{Der, Secret, SnmpUser};

section! {
    /// What the router reports, and to whom.
    #[non_exhaustive]
    pub struct Notifications(block);

    /// Messages about alarms, failovers and recoveries. The pair sends one for each cause.
    NOTIFICATIONS = container("notifications").since(ClusterVersion::V18) {
        /// The lowest severity of an alarm that is reported. Failovers are always reported.
        MINIMUM_SEVERITY = choice::<Severity>("minimum-severity").default("major") => minimum_severity: Severity;
        /// The interval of a message that shows that the router and its notifications work.
        SIGN_OF_LIFE = leaf("sign-of-life", Kind::Duration) => sign_of_life: Option<Duration>;
        MAIL => mail: Vec<MailReceiver>;
        WEBHOOK => webhooks: Vec<Webhook>;
        SNMP_TRAP => traps: Vec<TrapReceiver>;
    }
}

/// The name or address of a server.
pub static SERVER_HOST: Leaf = leaf("server", Kind::AddressOrHostName)
    .required()
    .help("The server's name or address.");

section! {
    /// The recipients of notifications by mail, and their SMTP server.
    #[non_exhaustive]
    pub struct MailReceiver(block);

    /// Sends notifications through an SMTP server.
    MAIL = list("mail") {
        NAME => name: Name;
        DESCRIPTION;
        SERVER_HOST => server: String;
        /// How the connection is encrypted.
        MAIL_TLS = choice::<MailTls>("tls").default("starttls") => tls: MailTls;
        /// The server's TCP port; by default 587 for starttls, 465 for smtps and 25 for none.
        MAIL_PORT = number("port", 1, 65_535) => port: Option<u16>;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        /// The name with which the router logs in.
        MAIL_USER = leaf("user", Kind::Text) => user: Option<String>;
        /// The password of that user.
        MAIL_PASSWORD = leaf("password", Kind::Credential) => password: Option<Secret>;
        /// The sender's address.
        MAIL_FROM = leaf("from", Kind::MailAddress).required() => from: String;
        /// The address of a recipient; repeat the line for several.
        MAIL_TO = leaf("to", Kind::MailAddress).at_least_one() => to: Vec<String>;
    }
}

keywords! {
    /// How a connection to an SMTP server is encrypted.
    pub enum MailTls {
        /// The server must offer STARTTLS (RFC 3207).
        StartTls = "starttls",
        /// TLS starts at once (RFC 8314).
        Smtps = "smtps",
        /// The connection is not encrypted.
        None = "none",
    }
}

section! {
    /// An HTTP endpoint that receives notifications.
    #[non_exhaustive]
    pub struct Webhook(block);

    /// Sends each notification as JSON in an HTTP POST.
    WEBHOOK = list("webhook") {
        NAME => name: Name;
        DESCRIPTION;
        /// The endpoint. Its path and query are never shown.
        WEBHOOK_URL = leaf("url", Kind::UrlWithQuery).required() => url: String;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        HEADER;
    }

    derived {
        /// The headers that are added to every request.
        headers: Vec<(String, Secret)> = block.pairs(&HEADER, &HEADER_SECRET)?;
    }
}

section! {
    /// An SNMP manager that receives notifications.
    #[non_exhaustive]
    pub struct TrapReceiver(block);

    /// Sends notifications to an SNMP manager, with a community or as an SNMPv3 user.
    SNMP_TRAP = list("snmp-trap") {
        NAME => name: Name;
        DESCRIPTION;
        SERVER_HOST => server: String;
        /// The manager's UDP port.
        TRAP_PORT = number("port", 1, 65_535).default("162") => port: u16;
        /// Whether the manager must acknowledge each message. A plain trap is sent once, and can be lost.
        TRAP_INFORM = flag("inform").default("true") => is_inform: bool;
        /// The SNMPv2c community, which is sent unencrypted.
        TRAP_COMMUNITY = leaf("v2c-community", Kind::Credential) => community: Option<Secret>;
        TRAP_USER => users: Vec<SnmpUser>;
    }
}

branches! {
    /// The SNMPv3 user as which the router sends authenticated and encrypted informs.
    TRAP_USER = list("user") {
        NAME;
        DESCRIPTION;
        AUTHENTICATION_PROTOCOL;
        AUTHENTICATION_PASSWORD;
        PRIVACY_PASSWORD;
    }
}
