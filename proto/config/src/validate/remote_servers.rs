//! Validates the servers that the router contacts for notifications, time, dynamic DNS, certificates and backups.

use data_encoding::BASE64;

use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::access::{ACCESS, BACKUP_RECIPIENT};
use crate::schema::api::API;
use crate::schema::backup::{BACKUP, BACKUP_HTTPS, BACKUP_SFTP, BACKUP_URL, SFTP_HOST_KEY};
use crate::schema::certificate::{ACME, ACME_HOST_NAME, ACME_URL};
use crate::schema::dynamic_dns::{
    DYNAMIC_DNS, DYNAMIC_DNS_UPLINK, DYNDNS2, DYNDNS2_URL, NSUPDATE, NSUPDATE_ZONE, TSIG_SECRET,
};
use crate::schema::interface::{SERVES_NTP, SOURCE_NAT};
use crate::schema::notifications::{
    MAIL, MAIL_PASSWORD, MAIL_TLS, MAIL_USER, NOTIFICATIONS, SNMP_TRAP, TRAP_COMMUNITY,
    TRAP_INFORM, TRAP_USER, WEBHOOK,
};
use crate::schema::router::SYSTEM;
use crate::schema::{Branch, Leaf};
use crate::valid::{MailTls, name_and_parent_domains};

/// The limit of each list of receivers, names or destinations.
const MAX_ENTRIES: usize = 16;

pub(super) fn check_remote_servers(
    authority: &Block,
    router: &Router<'_>,
    findings: &mut Findings,
) {
    for interface in router.nodes.iter().flat_map(super::view::Node::interfaces) {
        let block = interface.block;
        if block.is_true(&SERVES_NTP) && block.is_true(&SOURCE_NAT) {
            let reason = "it serves the time to everybody on an uplink";
            let next_step = "add host-service ntp with an access-policy, or delete the setting";
            findings.add_warning(block.leaf_problem(&SERVES_NTP, reason, next_step));
        }
    }
    let Some(system) = router.block.block(&SYSTEM) else {
        return;
    };
    if let Some(notifications) = system.block(&NOTIFICATIONS) {
        check_notifications(notifications, findings);
    }
    for entry in limited_entries(system, &DYNAMIC_DNS, findings) {
        check_dynamic_dns(router, entry, findings);
    }
    if let Some(acme) = system.block(&API).and_then(|it| it.block(&ACME)) {
        require_https(acme, &ACME_URL, findings);
        check_nsupdate(acme, acme.value_texts(&ACME_HOST_NAME), findings);
    }
    if let Some(backup) = system.block(&BACKUP) {
        if authority
            .block(&ACCESS)
            .and_then(|it| it.block(&BACKUP_RECIPIENT))
            .is_none()
        {
            let next_step =
                "run age-keygen, and set its public key as 'access-management backup-recipient'";
            findings.add_warning(backup.block_problem(
                "nothing is uploaded, because there is no key to encrypt backups with",
                next_step,
            ));
        }
        for sftp in limited_entries(backup, &BACKUP_SFTP, findings) {
            for key in sftp
                .value_texts(&SFTP_HOST_KEY)
                .filter(|it| !is_ssh_public_key(it))
            {
                let next_step = "type the key's type and its base64 text in quotes, as in the server's /etc/ssh/ssh_host_ed25519_key.pub";
                findings.error(
                    sftp.leaf_problem(&SFTP_HOST_KEY, "it is not a public key of SSH", next_step)
                        .with_value(key),
                );
            }
        }
        for https in limited_entries(backup, &BACKUP_HTTPS, findings) {
            require_https(https, &BACKUP_URL, findings);
        }
    }
}

fn limited_entries<'a>(
    parent: &'a Block,
    list: &'static Branch,
    findings: &mut Findings,
) -> Vec<&'a Block> {
    if let Some(excess) = parent.blocks(list).nth(MAX_ENTRIES) {
        let reason = format!("there are more than {MAX_ENTRIES} such entries");
        findings.error(excess.block_problem(reason, "remove some"));
    }
    parent.blocks(list).collect()
}

fn check_notifications(notifications: &Block, findings: &mut Findings) {
    if [&MAIL, &WEBHOOK, &SNMP_TRAP]
        .iter()
        .all(|it| notifications.block(it).is_none())
    {
        let next_step = "add a mail, webhook or snmp-trap entry";
        findings.add_warning(notifications.block_problem("nobody receives them", next_step));
    }
    limited_entries(notifications, &WEBHOOK, findings);
    for mail in limited_entries(notifications, &MAIL, findings) {
        if mail.has(&MAIL_USER) != mail.has(&MAIL_PASSWORD) {
            findings.error(mail.block_problem(
                "a login needs a user and a password",
                "set both, or neither",
            ));
        } else if mail.has(&MAIL_PASSWORD) && mail.get_if_valid(&MAIL_TLS) == Some(MailTls::None) {
            let next_step = "use starttls or smtps, or a server that needs no login";
            findings.error(mail.leaf_problem(
                &MAIL_TLS,
                "the password would be sent unencrypted",
                next_step,
            ));
        }
    }
    for trap in limited_entries(notifications, &SNMP_TRAP, findings) {
        super::snmp::check_users(trap, &TRAP_USER, findings);
        let users = trap.blocks(&TRAP_USER).count();
        if users + usize::from(trap.has(&TRAP_COMMUNITY)) != 1 {
            findings.error(trap.block_problem(
                "it needs exactly one identity",
                "set either a v2c-community or one user",
            ));
        } else if users == 1 && !trap.is_true(&TRAP_INFORM) {
            let next_step = "delete the setting, or use a v2c-community";
            findings.error(trap.leaf_problem(
                &TRAP_INFORM,
                "an SNMPv3 user sends only informs",
                next_step,
            ));
        }
    }
}

fn check_dynamic_dns(router: &Router<'_>, entry: &Block, findings: &mut Findings) {
    if entry.block(&NSUPDATE).is_some() == entry.block(&DYNDNS2).is_some() {
        findings.error(entry.block_problem(
            "it needs exactly one way to update the name",
            "set either nsupdate or dyndns2",
        ));
    }
    if let Some(provider) = entry.block(&DYNDNS2) {
        require_https(provider, &DYNDNS2_URL, findings);
    }
    check_nsupdate(entry, [entry.key()].into_iter(), findings);
    let mut interfaces = router.nodes.iter().flat_map(super::view::Node::interfaces);
    if let Some(uplink) = entry.value_texts(&DYNAMIC_DNS_UPLINK).next()
        && interfaces.all(|it| it.name != uplink)
    {
        let reason = "the router has no such network-interface";
        findings.error(entry.leaf_problem(
            &DYNAMIC_DNS_UPLINK,
            reason,
            "name an uplink, or delete the setting",
        ));
    }
}

fn check_nsupdate<'a>(
    parent: &Block,
    mut names: impl Iterator<Item = &'a str>,
    findings: &mut Findings,
) {
    let Some(server) = parent.block(&NSUPDATE) else {
        return;
    };
    if server
        .value_texts(&TSIG_SECRET)
        .any(|it| BASE64.decode(it.as_bytes()).is_err())
    {
        let next_step = "type the secret that tsig-keygen prints, without the semicolon";
        findings.error(server.leaf_problem(&TSIG_SECRET, "it is not base64", next_step));
    }
    if let Some(zone) = server.value_texts(&NSUPDATE_ZONE).next()
        && let Some(name) = names.find(|it| name_and_parent_domains(it).all(|it| it != zone))
    {
        let reason = format!("{name} is not in this zone");
        findings.error(server.leaf_problem(&NSUPDATE_ZONE, reason, "name the zone that has it"));
    }
}

fn require_https(block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    if block.value_texts(leaf).any(|it| it.starts_with("http://")) {
        findings.error(block.leaf_problem(
            leaf,
            "this connection must be encrypted",
            "type a URL that starts with https://",
        ));
    }
}

/// Whether `text` has a key's type and then its encoding, which begins with the same type (RFC 4253 §6.6).
fn is_ssh_public_key(text: &str) -> bool {
    let mut words = text.split_whitespace();
    let (kind, key) = (
        words.next().unwrap_or_default(),
        words.next().unwrap_or_default(),
    );
    let key = BASE64.decode(key.as_bytes()).unwrap_or_default();
    key.get(4..)
        .is_some_and(|it| it.starts_with(kind.as_bytes()))
}
