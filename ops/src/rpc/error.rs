//! Converts errors to gRPC statuses.
//!
//! Messages often echo client input, so they are truncated to a deliverable length and made safe to print on
//! a terminal.

use std::fmt::Display;

use tonic::Status;

use crate::backend::ports::ApiError;

/// Maximum length of a status message. It is sent in a header, where percent-encoding can triple it, and clients reject
/// headers above 16 KiB.
const MAX_STATUS_MESSAGE_BYTES: usize = 4 * 1024;

/// The status for a malformed request.
pub fn invalid_argument(error: &impl Display) -> Status {
    Status::invalid_argument(sanitize_message(&error.to_string()))
}

/// Maps `error` to a status. Each variant has its own code, so that clients can distinguish a rejection from
/// unavailability.
pub(crate) fn to_grpc_status(error: &ApiError) -> Status {
    let text = sanitize_message(&error.to_string());
    match error {
        ApiError::Invalid { .. } => Status::invalid_argument(text),
        ApiError::NotRunning { .. } => Status::unavailable(text),
        ApiError::TimedOut { .. } => Status::deadline_exceeded(text),
        ApiError::NotYetAvailable { .. } => Status::not_found(text),
        ApiError::Refused { .. } => Status::failed_precondition(text),
        ApiError::Denied { .. } => Status::permission_denied(text),
        // Only this code indicates that the request may have taken effect.
        ApiError::OutcomeUnknown { .. } => Status::unknown(text),
        // A separate code, because the CLI has a separate exit status for it.
        ApiError::NeedsForce { .. } => Status::aborted(text),
    }
}

/// Whether `letter` is a control character (Unicode Cc), or a format character (Cf) that reorders or hides text.
pub fn is_nonprinting(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Truncates `text` to the length limit and escapes non-printing characters, except line breaks.
fn sanitize_message(text: &str) -> String {
    let mut readable = String::new();
    for letter in text.chars() {
        if readable.len() >= MAX_STATUS_MESSAGE_BYTES {
            readable.push('…');
            break;
        }
        if is_nonprinting(letter) && letter != '\n' {
            readable.extend(letter.escape_unicode());
        } else {
            readable.push(letter);
        }
    }
    readable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_bidi_characters_in_errors_are_escaped() {
        let sanitized = sanitize_message("no \u{1b}[2J\r\n‘é’\u{202e}");
        assert_eq!(sanitized, "no \\u{1b}[2J\\u{d}\n‘é’\\u{202e}");
    }

    #[test]
    fn long_error_message_is_truncated_with_an_ellipsis() {
        for message in ["x", "€", "\u{0}"] {
            let sanitized = sanitize_message(&message.repeat(1 << 20));
            assert!(
                sanitized.ends_with('…') && sanitized.len() < MAX_STATUS_MESSAGE_BYTES + 16,
                "{}",
                sanitized.len()
            );
        }
        let fits = "x".repeat(MAX_STATUS_MESSAGE_BYTES);
        assert_eq!(sanitize_message(&fits), fits);
    }
}
