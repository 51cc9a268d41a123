//! Renders the replies of `tandem cluster`.

use proto::ops::{
    AddressesReply, InvitationReply, MembersReply, OpenToken, RemovedReply, RevokedReply,
    RotatedReply,
};

use crate::render::{TableBuilder, format_date, format_duration_ms};
use crate::view::{View, ViewOptions};

impl View for InvitationReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let name = match &self.name {
            Some(name) => format!(" to replace {name}"),
            None => String::new(),
        };
        format!(
            "Single-use join token for a {}{name}, valid until {}:\n\n\
             {}\n\n\
             On the new machine: tandem cluster join --token … (see tandem cluster join --help)\n\
             To revoke it: tandem cluster revoke {}\n",
            self.kind,
            format_date(self.expires_unix_ms),
            self.token,
            self.id
        )
    }
}

impl View for RevokedReply {
    fn render_body(&self, _: ViewOptions) -> String {
        if self.tokens.is_empty() {
            return "There are no unused tokens.\n".to_owned();
        }
        let line = |token: &OpenToken| {
            let purpose = describe_admitted_member(token);
            format!("Token {} is revoked: it was for {purpose}.\n", token.id)
        };
        self.tokens.iter().map(line).collect()
    }
}

fn describe_admitted_member(token: &OpenToken) -> String {
    match &token.replaces {
        Some(name) => format!("a {} to replace {name}", token.kind),
        None => format!("a {}", token.kind),
    }
}

impl View for RemovedReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!(
            "Member {} {} is removed: its certificate is revoked and its ID will not be reused.\n\
             Configurations that it committed while partitioned are not in the cluster. When it learns \
             of its removal, it saves them to 'configurations' in its data directory.\n",
            self.id, self.name
        )
    }
}

impl View for AddressesReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!(
            "Member {} listens on {}.\n",
            self.name,
            self.addresses.join(", ")
        )
    }
}

impl View for RotatedReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!(
            "The certificate is renewed: {}\nValid until {}, automatic renewal on {}.\n",
            self.fingerprint,
            format_date(self.valid_until_unix_ms),
            format_date(self.renewal_unix_ms)
        )
    }
}

impl View for MembersReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let table = TableBuilder::new(&self.members)
            .column("Id", |it| it.id)
            .column("Member", |it| &it.name)
            .column("Kind", |it| &it.kind)
            .column("Status", |it| &it.standing)
            .column("Control", |it| {
                let leads = if it.leader { " (leader)" } else { "" };
                format!("{}{leads}", it.control)
            })
            .column("State", |it| &it.state)
            .optional_column("Version", |it| it.software.as_ref())
            .optional_column("Last heard", |it| it.heard_ms.map(format_duration_ms))
            .optional_column("Certificate expires", |it| {
                it.valid_until_unix_ms.map(format_date)
            })
            .column("Addresses", |it| it.addresses.join("\n"))
            .render(options.rows);
        let how = if self.managed {
            ""
        } else {
            ": manually managed certificates, members listed in node.toml"
        };
        let mut body = format!("Cluster {}{how}\n{table}", self.cluster);
        if !self.tokens.is_empty() {
            let table = TableBuilder::new(&self.tokens)
                .column("Token", |it| &it.id)
                .column("For", describe_admitted_member)
                .column("Expires", |it| format_date(it.expires_unix_ms))
                .render(options.rows);
            body = body + "\nUnused tokens\n" + &table;
        }
        body
    }
}
