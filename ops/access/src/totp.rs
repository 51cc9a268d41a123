//! Time-based one-time passwords (RFC 6238), with the parameters that all authenticator apps support: SHA-1, six digits, 30 s.

use data_encoding::BASE32_NOPAD;
use totp_rs::{Builder, Secret};

pub(crate) const STEP_S: u64 = 30;

/// The Base32 form of a new secret.
pub fn new_secret(random: &[u8; 20]) -> String {
    BASE32_NOPAD.encode(random)
}

/// The URI that an authenticator app reads from a QR code. Both names are those of the configuration.
pub fn enrolment_uri(router: &str, user: &str, secret: &str) -> String {
    format!("otpauth://totp/Tandem:{user}@{router}?secret={secret}&issuer=Tandem")
}

/// The time step for which `code` is valid: the current one, or one of its two neighbours.
pub fn step_of_code(secret: &str, code: &str, unix_s: u64) -> Option<u64> {
    let totp = Builder::new()
        .with_secret(Secret::try_from_base32(secret).ok()?)
        .build()
        .ok()?;
    // Apps show the digits in two groups.
    totp.check(
        &code.split_whitespace().collect::<String>(),
        unix_s.max(STEP_S),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_of_rfc_6238_is_valid_for_three_steps() {
        let (secret, at) = (new_secret(b"12345678901234567890"), 1_111_111_109);
        let steps =
            [at - 60, at - 30, at, at + 30, at + 60].map(|it| step_of_code(&secret, "081 804", it));
        assert_eq!(
            steps,
            [None, Some(at / 30), Some(at / 30), Some(at / 30), None]
        );
        for wrong in ["", "81804", "0081804", "081805", "+81804"] {
            assert_eq!(step_of_code(&secret, wrong, at), None, "{wrong}");
        }
    }
}
