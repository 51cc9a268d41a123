//! Converts SSR's security policies. Tandem protects peer metadata and payload with its own ciphers and new keys.

use std::collections::BTreeSet;

use super::filter::invalidate_until_reviewed;
use crate::report::{ImportNotes, NoteKind};
use crate::statement::{Statement, placeholder};

pub(super) fn convert_security(authority: &mut Statement, report: &mut ImportNotes) {
    let path = "router node device-interface network-interface inter-router-security";
    let mut used: BTreeSet<_> = authority
        .first_args_at_path(path)
        .map(str::to_owned)
        .collect();
    convert_payload_policies(authority, !used.is_empty(), report);
    used.extend(
        authority
            .first_args_at_path("service security")
            .map(str::to_owned),
    );
    for router in authority.find_all_mut("router") {
        for policy in router.take("inter-node-security") {
            if router.find_all("node").len() > 1 {
                let message =
                    "cluster traffic uses TLS, but packets that cross an HA link are not encrypted";
                report.add_note(NoteKind::Security, &policy, message);
            } else {
                report.note_dropped(&[policy], "the router has one node");
            }
        }
    }
    let removed = authority.take_if("security", |it| !used.contains(it.first_arg()));
    report.note_dropped(&removed, "no interface or service uses it");
    for name in &used {
        let policy = authority.get_or_add_block("security", &[name]);
        for leaf in ["hmac-key", "encryption-key", "encryption-iv"] {
            let removed = policy.take(leaf);
            report.note_dropped(&removed, "Tandem derives its keys from a new secret");
        }
        let unsigned = [
            policy.take("hmac"),
            policy.take_if("hmac-mode", |it| it.first_arg() == "disabled"),
        ];
        report.note_dropped(&unsigned.concat(), "metadata is always signed");
        for (leaf, own) in [
            ("hmac-cipher", "sha256-128"),
            ("encryption-cipher", "aes-cbc-256"),
        ] {
            for cipher in policy.take(leaf).iter().filter(|it| it.first_arg() != own) {
                let message =
                    format!("Tandem always uses {own} for metadata, and aes-gcm-256 for payload");
                report.add_note(NoteKind::Security, cipher, &message);
            }
        }
        let secret = placeholder("a secret from 'openssl rand -hex 32', the same on all peers");
        let key = policy.get_or_add_block("key", &["1"]);
        key.set_default("secret", &secret);
    }
}

fn convert_payload_policies(authority: &mut Statement, has_peers: bool, report: &mut ImportNotes) {
    let is_plain = |it: &&Statement| {
        it.child_value("encrypt") == Some("false")
            && (it.child_value("hmac") == Some("false")
                || it.child_value("hmac-mode") == Some("disabled"))
    };
    let plain = authority.find_all("security").into_iter().filter(is_plain);
    let plain: BTreeSet<_> = plain.map(|it| it.first_arg().to_owned()).collect();
    // An undefined policy counts as one that protects payload.
    let drop_plain = |owner: &mut Statement, report: &mut ImportNotes| {
        let removed = owner.take_if("security", |it| plain.contains(it.first_arg()));
        report.note_dropped(&removed, "this policy neither encrypts nor signs");
    };
    let mut tenant_line = None;
    for tenant in authority.find_all_mut("tenant") {
        drop_plain(tenant, report);
        for policy in tenant.take("security") {
            let message = "Tandem encrypts per service; set 'security' on the tenant's services";
            report.add_note(NoteKind::Security, &policy, message);
            tenant_line = tenant_line.or(policy.line);
        }
    }
    for service in authority.find_all_mut("service") {
        let inherits = service.child("security").is_none();
        drop_plain(service, report);
        if !has_peers {
            report.note_dropped(&service.take("security"), "no interface has peers");
        } else if let Some(line) = tenant_line.filter(|_| inherits) {
            invalidate_until_reviewed(service, line);
        }
    }
}
