//! The validity period of a certificate (RFC 5280 §4.1.2.5). rustls checks it but does not expose it.

use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser;

/// The start of 2025. A clock that shows an earlier date has not been set.
pub const MIN_PLAUSIBLE_CLOCK_UNIX_S: u64 = 1_735_689_600;

/// A certificate's validity period, in Unix seconds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Validity {
    /// The start of the period (`notBefore`), in Unix seconds.
    pub not_before_unix_s: u64,
    /// The end of the period (`notAfter`), inclusive, in Unix seconds.
    pub not_after_unix_s: u64,
}

impl Validity {
    /// The Unix time at which to renew the certificate: after two thirds of its lifetime, which leaves a third for
    /// retries.
    pub const fn renewal_time_unix_s(self) -> u64 {
        let lifetime = self.not_after_unix_s.saturating_sub(self.not_before_unix_s);
        self.not_before_unix_s.saturating_add(lifetime / 3 * 2)
    }

    /// Whether the certificate is valid at `now`.
    pub const fn contains(self, now: u64) -> bool {
        self.not_before_unix_s <= now && now <= self.not_after_unix_s
    }

    /// Reads the validity of a DER certificate; `None` if it is malformed or has a date before 1970.
    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        // Peers supply certificates, so parse no more than is needed.
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        let (_, certificate) = parser.parse(der).ok()?;
        let validity = certificate.validity();
        Some(Self {
            not_before_unix_s: validity.not_before.timestamp().try_into().ok()?,
            not_after_unix_s: validity.not_after.timestamp().try_into().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn utc_time_and_generalized_time_convert_to_unix_seconds() {
        let key = rcgen::KeyPair::generate().unwrap();
        // Years before 2050 are encoded as UTCTime, later ones as GeneralizedTime.
        for ((year, month, day), seconds, expected) in [
            ((1970, 1, 1), 0, Some(0)),
            ((1970, 3, 1), 1, Some(59 * 86_400 + 1)),
            ((2024, 2, 29), 86_399, Some(1_709_251_199)),
            ((2049, 12, 31), 86_399, Some(2_524_607_999)),
            ((2050, 1, 1), 0, Some(2_524_608_000)),
            ((1969, 12, 31), 86_399, None),
        ] {
            let mut params = rcgen::CertificateParams::default();
            params.not_before =
                rcgen::date_time_ymd(year, month, day) + Duration::from_secs(seconds);
            params.not_after = params.not_before + Duration::from_secs(1);
            let certificate = params.self_signed(&key).unwrap();
            let expected = expected.map(|not_before_unix_s| Validity {
                not_before_unix_s,
                not_after_unix_s: not_before_unix_s + 1,
            });
            assert_eq!(Validity::from_der(certificate.der()), expected, "{year}");
        }
    }

    #[test]
    fn certificate_date_with_an_invalid_month_is_rejected() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(2026, 11, 21);
        let mut der = params.self_signed(&key).unwrap().der().to_vec();
        let date = der.windows(6).position(|it| it == b"261121").unwrap();
        der[date + 3] = b'3';
        assert_eq!(Validity::from_der(&der), None);
    }

    #[test]
    fn certificate_is_renewed_at_two_thirds_of_its_lifetime() {
        let validity = Validity {
            not_before_unix_s: 1_000,
            not_after_unix_s: 1_300,
        };
        assert_eq!(validity.renewal_time_unix_s(), 1_200);
    }

    proptest! {
        #[test]
        fn validity_parser_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _any_answer_will_do = Validity::from_der(&bytes);
        }
    }
}
