//! Renders the part of `show peers` that tells how each peer authenticates.

use proto::ops::PeersReply;

use crate::render::{TableBuilder, format_uptime};
use crate::view::ViewOptions;

/// The text below the table of paths. It is empty on a router that uses only shared keys.
pub(super) fn authentication_section(reply: &PeersReply, options: ViewOptions) -> String {
    let has_key_pairs = reply
        .authentication
        .iter()
        .any(|it| it.method == "key-pair");
    let table = has_key_pairs.then(|| {
        TableBuilder::new(&reply.authentication)
            .column("Peer", |it| &it.peer)
            .column("Authentication", |it| &it.method)
            .optional_column("Public Key", |it| it.public_key.as_ref())
            .optional_column("Handshake Age", |it| it.handshake_age_ms.map(format_uptime))
            .optional_column("Problem", |it| it.problem.as_ref())
            .render(options.rows)
    });
    let own_key = reply.public_key.as_ref();
    let own_key = own_key.map(|it| format!("This router's public key: {it}\n"));
    let parts = table.iter().chain(&own_key);
    parts.flat_map(|it| ["\n", it]).collect()
}

#[cfg(test)]
mod tests {
    use proto::ops::PeerAuthentication;

    use super::*;

    #[test]
    fn section_appears_only_with_key_pairs_and_names_the_problem() {
        let options = ViewOptions::ALL_ROWS;
        let peer = |method: &str, problem: Option<&str>| PeerAuthentication {
            peer: "shop".to_owned(),
            method: method.to_owned(),
            problem: problem.map(str::to_owned),
            ..PeerAuthentication::default()
        };
        let mut reply = PeersReply {
            authentication: vec![peer("shared-key", None)],
            ..PeersReply::default()
        };
        assert_eq!(authentication_section(&reply, options), "");
        reply
            .authentication
            .push(peer("key-pair", Some("no-reply")));
        reply.public_key = Some("KEY=".to_owned());
        let text = authentication_section(&reply, options);
        assert!(text.contains("no-reply"), "{text}");
        assert!(
            text.ends_with("\nThis router's public key: KEY=\n"),
            "{text}"
        );
    }
}
