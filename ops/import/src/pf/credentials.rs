//! Reads the certificates, revocation lists and RADIUS servers that tunnels refer to.

use super::Reader;
use crate::site::interface::secret;
use crate::source::Node;
use crate::statement::{Statement, placeholder};

/// Ends the chain of authorities that name each other as their issuer.
const MAX_CHAIN_LENGTH: usize = 8;

/// Decodes text from base64.
pub(super) fn decode_base64(text: &str) -> Option<String> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0, 0);
    for digit in text.chars().filter(|it| !matches!(it, '=' | ' ')) {
        bits = (bits << 6 | DIGITS.find(digit)?) & 0xffff;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push(u8::try_from(bits >> count & 0xff).ok()?);
        }
    }
    String::from_utf8(bytes).ok()
}

/// The content of each block of the PEM file that `field` of `entry` holds in base64, or else one placeholder.
fn pem_blocks(entry: Option<&Node>, field: &str, what: &str) -> Vec<String> {
    let file = entry.and_then(|it| decode_base64(it.text(field)));
    let file = file.unwrap_or_default();
    let parts: Vec<_> = file.split("-----").collect();
    let content = |block: &[&str]| match block {
        [_, label, content, _] if !label.contains("PARAMETERS") => {
            Some(content.replace(|c: char| !c.is_ascii_graphic(), ""))
        }
        _ => None,
    };
    let mut blocks: Vec<_> = parts.chunks(4).filter_map(content).collect();
    blocks.truncate(MAX_CHAIN_LENGTH);
    if blocks.is_empty() {
        blocks.push(placeholder(&format!("the {what} of this tunnel")));
    }
    blocks
}

impl<'a> Reader<'a> {
    fn referenced(&self, list: &str, id: &str) -> Option<&'a Node> {
        let is_named = |it: &&Node| it.text("refid") == id;
        self.root.blocks(list).into_iter().find(is_named)
    }

    /// Sets the certificate `id` and its key, and returns the ID of its issuer.
    pub(super) fn copy_certificate(&self, id: &str, target: &mut Statement) -> &'a str {
        let entry = self.referenced("cert", id);
        for (field, leaf) in [("crt", "certificate"), ("prv", "private-key")] {
            if let Some(first) = pem_blocks(entry, field, leaf).first() {
                target.set(leaf, first);
            }
        }
        entry.map_or("", |it| it.text("caref"))
    }

    /// Adds the authority `id` and its issuers as leaves called `leaf`.
    pub(super) fn copy_authorities(&self, id: &str, leaf: &str, target: &mut Statement) {
        let mut entry = self.referenced("ca", id);
        for _ in 0..MAX_CHAIN_LENGTH {
            for block in pem_blocks(entry, "crt", leaf) {
                target.add_leaf(leaf, &block);
            }
            entry = entry.and_then(|it| self.referenced("ca", it.value("caref")?));
            if entry.is_none() {
                break;
            }
        }
    }

    /// Sets the certificate `id` of a server, with its key and issuers, and returns the ID of the first issuer.
    pub(super) fn copy_server_certificate(&self, id: &str, server: &mut Statement) -> &'a str {
        let issuer = self.copy_certificate(id, server);
        if self.referenced("ca", issuer).is_some() {
            self.copy_authorities(issuer, "issuer", server);
        }
        issuer
    }

    pub(super) fn copy_revocation_list(&self, id: &str, server: &mut Statement) {
        let entry = self.referenced("crl", id);
        if entry.is_none_or(|it| !it.blocks("text|cert").is_empty()) {
            for block in pem_blocks(entry, "text", "revocation-list") {
                server.add_leaf("revocation-list", &block);
            }
        }
    }

    /// The IDs of the revocation lists of the authority `id`.
    pub(super) fn revocation_lists_of(&self, id: &str) -> Vec<&'a str> {
        let lists = self.root.blocks("crl").into_iter();
        let own = lists.filter(|it| it.text("caref") == id);
        own.map(|it| it.text("refid")).collect()
    }

    /// Adds the authority `id` of an IPsec peer.
    pub(super) fn copy_peer_authority(&mut self, id: &str, ipsec: &mut Statement) {
        self.copy_authorities(id, "ca-certificate", ipsec);
        for list in self.revocation_lists_of(id) {
            if let Some(list) = self.referenced("crl", list) {
                let message =
                    "IPsec between sites does not check whether the peer's certificate is revoked";
                self.site.notes.lose_protection(&list.origin, message);
            }
        }
    }

    /// Lets the authentication server `name` check the passwords of all users.
    pub(super) fn copy_radius_server(&mut self, name: &str, server: &mut Statement) {
        let mut entries = self.root.blocks("system authserver").into_iter();
        let entry = entries.find(|it| it.text("name") == name && it.text("type") == "radius");
        server.set("admit-unlisted-users", "true");
        let radius = server.get_or_add_block("radius", &[]);
        let Some(entry) = entry else {
            let what = format!("a RADIUS server that replaces '{name}'");
            radius.add_leaf("server", &placeholder(&what));
            return radius.set_default("secret", &placeholder("the RADIUS secret"));
        };
        let secret = secret(entry.text("radius_secret"), "the RADIUS secret");
        let port = entry.value("radius_auth_port").unwrap_or("1812");
        radius.set_default("secret", &secret);
        radius.set_default("port", port);
        if radius.child_value("secret") == Some(&secret) && radius.child_value("port") == Some(port)
        {
            radius.add_leaf("server", entry.text("host"));
        } else {
            let message =
                "it is left out, because a tunnel's RADIUS servers share one port and secret";
            self.site.notes.lose_reachability(&entry.origin, message);
        }
    }
}
