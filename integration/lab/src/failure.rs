//! Reports a failed lab command as text and, if requested, as JSON.

use std::process::ExitCode;

use serde_json::{Value, json};

/// Exit code when a required package is not installed.
pub const EXIT_MISSING_PACKAGE: u8 = 2;

/// Whether standard output is text or JSON.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OutputFormat {
    /// Text output: errors go to standard error only.
    Text,
    /// JSON output: the last line of standard output is always one object, even after an error.
    Json,
}

impl OutputFormat {
    /// Selects the format from the command's `--json` flag.
    pub const fn from_json_flag(json: bool) -> Self {
        if json { Self::Json } else { Self::Text }
    }

    /// Prints an error to standard error, and in JSON mode also to standard output. Returns `exit` as the exit code.
    pub fn report_error(self, message: &str, exit: u8) -> ExitCode {
        eprintln!("error: {message}");
        match self {
            Self::Text => {}
            Self::Json => println!("{}", error_json(message, exit)),
        }
        ExitCode::from(exit)
    }
}

/// The JSON error object, in the same format as the CLI's.
fn error_json(message: &str, exit: u8) -> Value {
    json!({ "error": { "what": message, "exit": exit } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_json_is_a_single_line() {
        assert_eq!(
            error_json("these packages are missing: keepalived\ninstall them", 2).to_string(),
            r#"{"error":{"exit":2,"what":"these packages are missing: keepalived\ninstall them"}}"#
        );
    }
}
