//! Fuzzes the parser of `tandem peer join` tokens, as text and as content with a correct checksum.

use config::invitation::{Invitation, token_of_content};

/// Runs the token parser on one fuzz input.
///
/// # Panics
/// If an accepted token changes when it is written again, or has a name that is not one plain word.
pub fn run(data: &[u8]) {
    for text in [
        String::from_utf8_lossy(data).into_owned(),
        token_of_content(data),
    ] {
        let Ok(invitation) = Invitation::from_token(&text) else {
            continue;
        };
        let (hub, branch) = (&invitation.hub, &invitation.branch);
        let tenants = invitation.tenants.iter().chain(&branch.tenants);
        for name in tenants.chain([&hub.name, &branch.name]) {
            assert_eq!(config::quote(name.as_str()), name.as_str());
        }
        if let Ok(token) = invitation.to_token() {
            assert_eq!(Invitation::from_token(&token), Ok(invitation));
        }
    }
}
