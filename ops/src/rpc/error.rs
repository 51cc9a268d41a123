//! Converts errors to gRPC statuses.
//!
//! Messages often echo client input, so they are truncated to a deliverable length and made safe to print on
//! a terminal.

use std::fmt::Display;

use tonic::Status;

use crate::backend::ports::ApiError;

/// Longest text in bytes. It travels in a header, where a byte may take three, and clients hang up at 16 KiB of them.
const LONGEST: usize = 4 * 1024;

/// The question itself makes no sense.
pub(crate) fn invalid(error: &impl Display) -> Status {
    Status::invalid_argument(readable(&error.to_string()))
}

/// Each kind has a code of its own: clients tell a refusal from a node that could not answer.
pub(crate) fn status(error: &ApiError) -> Status {
    let text = readable(&error.to_string());
    match error {
        ApiError::NotRunning { .. } => Status::unavailable(text),
        ApiError::Late { .. } => Status::deadline_exceeded(text),
        ApiError::NotYet { .. } => Status::not_found(text),
        ApiError::Refused { .. } => Status::failed_precondition(text),
        ApiError::Denied { .. } => Status::permission_denied(text),
        // The one code by which a caller learns that it may be done.
        ApiError::OutcomeUnknown { .. } => Status::unknown(text),
        // A code of its own, because the client's exit status says so, too.
        ApiError::NeedsForce { .. } => Status::aborted(text),
    }
}

/// Whether a letter changes how others are shown (Unicode's Cc, and of Cf the marks that turn or hide text).
pub fn is_unseen(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The beginning of `text`, where letters that are not seen are named; its lines stay.
fn readable(text: &str) -> String {
    let mut readable = String::new();
    for letter in text.chars() {
        if readable.len() >= LONGEST {
            readable.push('…');
            break;
        }
        if is_unseen(letter) && letter != '\n' {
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
    fn a_terminal_is_told_what_it_must_not_do() {
        let told = readable("no \u{1b}[2J\r\n‘é’\u{202e}");
        assert_eq!(told, "no \\u{1b}[2J\\u{d}\n‘é’\\u{202e}");
    }

    #[test]
    fn a_long_reason_is_cut_and_says_so() {
        for letter in ["x", "€", "\u{0}"] {
            let told = readable(&letter.repeat(1 << 20));
            assert!(
                told.ends_with('…') && told.len() < LONGEST + 16,
                "{}",
                told.len()
            );
        }
        let fits = "x".repeat(LONGEST);
        assert_eq!(readable(&fits), fits);
    }
}
