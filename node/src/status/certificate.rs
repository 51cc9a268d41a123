//! `show certificate`, and the warning about an expiring HTTPS certificate.

use std::time::Duration;

use data_encoding::HEXLOWER;
use identity::{Certificate, Validity};
use ops::ApiError;
use ops::web::{CertificateSource, CertificateStatus};
use proto::ops::{CertificateReply, ServedCertificate, ShowCertificateRequest};

use super::{NodeView, Query};

/// How long a query waits for the HTTPS server to apply a commit.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(2);
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

impl Query for ShowCertificateRequest {
    async fn answer(self, ctx: &NodeView) -> Result<CertificateReply, ApiError> {
        let mut status = ctx.web.certificates().status.subscribe();
        let current = status
            .wait_for(|it| it.as_ref().map(|it| &*it.settings) == ctx.api_settings().as_ref());
        let _may_be_outdated = tokio::time::timeout(SETTINGS_TIMEOUT, current).await;
        if let Some(status) = &*status.get() {
            let mut reply = certificate_reply(status);
            reply
                .notes
                .extend(ctx.features.acme.status().map(acme_note));
            return Ok(reply);
        }
        let why = ctx
            .web
            .fault()
            .unwrap_or_else(|| "run 'tandem create-admin'".to_owned());
        Ok(CertificateReply {
            source: "none".to_owned(),
            notes: vec![format!("This node has no HTTPS server: {why}.")],
            ..CertificateReply::default()
        })
    }
}

fn acme_note(order: proto::ops::RemoteServer) -> String {
    let served = match order.last_success_unix_ms {
        Some(_) => format!(
            "Both nodes serve the ACME certificate for {}.",
            order.detail
        ),
        None => "There is no ACME certificate yet.".to_owned(),
    };
    served
        + &order
            .error
            .map_or_default(|it| format!(" The last order has failed: {it}"))
}

fn certificate_reply(status: &CertificateStatus) -> CertificateReply {
    const SAVE: &str =
        "To avoid certificate warnings, run 'tandem show certificate --pem > tandem.crt'";
    let (source, advice) = match status.source {
        CertificateSource::Authority => (
            "shared",
            format!(
                "{SAVE} and import that file into the browser as an authority. It covers both nodes, and only this router's addresses."
            ),
        ),
        CertificateSource::SelfSigned => (
            "shared",
            format!(
                "{SAVE} and trust the self-signed certificates in that file. Those of shared addresses cover both nodes."
            ),
        ),
        CertificateSource::Custom if status.settings.certificates.own.is_some() => (
            "custom",
            "Both nodes serve the own-certificate of the configuration. Trust its issuer."
                .to_owned(),
        ),
        CertificateSource::Custom => (
            "custom",
            "This node serves api.pem. Give both nodes the same file, and trust its issuer."
                .to_owned(),
        ),
    };
    let sha256 = |it: &Certificate| HEXLOWER.encode(&it.fingerprint().0);
    let rows = status.served.iter().map(|(address, it)| ServedCertificate {
        address: address.to_string(),
        sha256: sha256(it),
        expires_unix_ms: it.validity().not_after_unix_s * 1_000,
    });
    CertificateReply {
        source: source.to_owned(),
        trust_pem: status.trust_pem(),
        trust_sha256: status.trust_anchors.first().map(sha256),
        certificates: rows.collect(),
        notes: std::iter::once(advice)
            .chain(status.error.clone())
            .collect(),
        ..CertificateReply::default()
    }
}

/// The alarm's message, if one of this node's HTTPS certificates has expired or soon will.
pub(crate) fn expiry_warning(ctx: &NodeView) -> Option<String> {
    let (status, unix_s) = (
        ctx.web.certificates().status.get(),
        ctx.clock.unix_millis() / 1_000,
    );
    let mut validities = Option::as_ref(&status)?
        .served
        .values()
        .map(Certificate::validity);
    let until = validities
        .find(|it| expires_soon(*it, unix_s))?
        .not_after_unix_s;
    Some(format!(
        "the HTTPS certificate of node {} is valid until {}",
        ctx.identity.node,
        cli::format_date(until * 1_000)
    ))
}

/// A short-lived certificate is normally renewed after two thirds of its life, so only its last quarter counts.
fn expires_soon(validity: Validity, unix_s: u64) -> bool {
    let lifetime_s = validity
        .not_after_unix_s
        .saturating_sub(validity.not_before_unix_s);
    unix_s + EXPIRY_WARNING.as_secs().min(lifetime_s / 4) > validity.not_after_unix_s
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_starts_two_weeks_or_a_quarter_of_the_lifetime_before_expiry() {
        const DAY: u64 = 86_400;
        let first_warning_day = |days| {
            let validity = Validity {
                not_before_unix_s: 0,
                not_after_unix_s: days * DAY,
            };
            (0..1_000).find(|day| expires_soon(validity, day * DAY + 1))
        };
        assert_eq!([800, 8].map(first_warning_day), [Some(786), Some(6)]);
    }
}
