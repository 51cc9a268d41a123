//! Converts SSR's security policies. Tandem protects peer metadata with its own keys, and never payload.

use std::collections::BTreeSet;

use super::filter::require_decision;
use crate::report::{NoteKind, Report};
use crate::statement::{Statement, placeholder};

pub(super) fn convert(authority: &mut Statement, report: &mut Report) {
    let used: BTreeSet<_> = authority
        .all("router node device-interface network-interface inter-router-security")
        .iter()
        .map(|it| it.arg().to_owned())
        .collect();
    drop_payload_policies(authority, !used.is_empty(), report);
    for router in authority.all_mut("router") {
        for policy in router.take("inter-node-security") {
            if router.all("node").len() > 1 {
                report.note(
                    NoteKind::Security,
                    &policy,
                    "cluster traffic uses TLS, but packets that cross an HA link are not encrypted",
                );
            } else {
                report.dropped(&[policy], "the router has one node");
            }
        }
    }
    report.dropped(
        &authority.take_if("security", |it| !used.contains(it.arg())),
        "no interface uses it for peer metadata",
    );
    for name in &used {
        let policy = authority.enter("security", &[name]);
        for leaf in ["hmac-key", "encryption-key", "encryption-iv"] {
            report.dropped(
                &policy.take(leaf),
                "Tandem derives its keys from a new secret",
            );
        }
        let unsigned = [
            policy.take("hmac"),
            policy.take_if("hmac-mode", |it| it.arg() == "disabled"),
        ];
        report.dropped(&unsigned.concat(), "metadata is always signed");
        for (leaf, own) in [
            ("hmac-cipher", "sha256-128"),
            ("encryption-cipher", "aes-cbc-256"),
        ] {
            for cipher in policy.take(leaf).iter().filter(|it| it.arg() != own) {
                report.note(
                    NoteKind::Security,
                    cipher,
                    &format!("Tandem always uses {own}"),
                );
            }
        }
        policy.enter("key", &["1"]).set_default(
            "secret",
            &placeholder("a secret from 'openssl rand -hex 32', the same on all peers"),
        );
    }
}

fn drop_payload_policies(authority: &mut Statement, has_peers: bool, report: &mut Report) {
    let is_plain = |it: &&Statement| {
        it.value("encrypt") == Some("false")
            && (it.value("hmac") == Some("false") || it.value("hmac-mode") == Some("disabled"))
    };
    let plain: BTreeSet<_> = authority
        .all("security")
        .into_iter()
        .filter(is_plain)
        .map(|it| it.arg().to_owned())
        .collect();
    // Returns the line of a reference to a policy that protects payload. An undefined policy counts as one.
    let mut drop_policy = |owner: &mut Statement| {
        report.dropped(
            &owner.take_if("security", |it| plain.contains(it.arg())),
            "this policy neither encrypts nor signs",
        );
        let protective = owner.take("security");
        for policy in &protective {
            report.note(
                NoteKind::Security,
                policy,
                "Tandem neither encrypts nor signs payload between peers",
            );
        }
        protective.first()?.line
    };
    let of_tenants = authority
        .all_mut("tenant")
        .into_iter()
        .filter_map(&mut drop_policy)
        .min();
    for service in authority.all_mut("service") {
        let lost = if service.child("security").is_some() {
            drop_policy(service)
        } else {
            of_tenants
        };
        if let Some(line) = lost.filter(|_| has_peers) {
            require_decision(service, line);
        }
    }
}
