//! Renders `show certificate`.

use proto::ops::CertificateReply;

use crate::failure::Failure;
use crate::render::{TableBuilder, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions, note_lines};

impl View for CertificateReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let notes = note_lines(&self.notes);
        if self.certificates.is_empty() {
            return notes;
        }
        let table = TableBuilder::new(&self.certificates)
            .column("Address", |it| &it.address)
            .column("Expires (UTC)", |it| format_timestamp(it.expires_unix_ms))
            .column("SHA-256", |it| &it.sha256)
            .render(options.rows);
        let (source, trusted) = (&self.source, or_unknown(self.trust_sha256.as_ref()));
        format!(
            "Source: {source}\nSHA-256 of the certificate to trust: {trusted}\n\n{table}{notes}"
        )
    }
}

/// The certificate that clients must trust, in PEM, or the reason why the node has none.
pub(crate) fn certificate_to_trust(reply: CertificateReply) -> Result<String, Failure> {
    if reply.trust_pem.is_empty() {
        return Err(Failure::command(format!(
            "there is no generated certificate. {}",
            reply.notes.join(" ")
        )));
    }
    Ok(reply.trust_pem)
}
