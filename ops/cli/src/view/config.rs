//! Renders `show config`. Standard output carries only the loadable configuration text.

use core::fmt::Write as _;

use proto::ops::ConfigReply;

use crate::failure::Failure;
use crate::render::format_date;
use crate::view::{View, ViewOptions};

impl View for ConfigReply {
    const IS_BODY_LOADABLE_CONFIG: bool = true;

    fn stderr_notes(&self) -> String {
        let at = self.at_unix_ms.map_or_default(format_date);
        let (revision, author) = (self.revision, &self.author);
        if let Some(name) = &self.candidate {
            return format!(
                "Candidate {name}: originally revision {revision}, committed by {author} {at}. It is not applied\n"
            );
        }
        let mut lines = format!("Configuration {revision}, committed by {author} {at}\n");
        if self.committed_revision > self.revision {
            let _infallible = writeln!(
                lines,
                "Configuration {} is committed but not yet applied on this node: see 'tandem show alarms' and the node's log",
                self.committed_revision
            );
        }
        lines
    }

    fn render_body(&self, _: ViewOptions) -> String {
        let is_terminated = self.text.ends_with('\n') || self.text.is_empty();
        let end = if is_terminated { "" } else { "\n" };
        format!("{}{end}", self.text)
    }
}

/// The first word of each line of `show config FORM`, if that form has one line per value.
pub(crate) fn verb_of_flat_form(form: &str) -> Option<&'static str> {
    match form.to_ascii_lowercase().as_str() {
        "flat" => Some("config"),
        "commands" => Some("set"),
        _ => None,
    }
}

pub(crate) fn flatten_config(reply: ConfigReply, verb: &str) -> Result<ConfigReply, Failure> {
    let why =
        "the configuration has settings that this build does not support; 'show config' prints it";
    let tree = config::parse(&reply.text).map_err(|_| Failure::command(why))?;
    let text = tree
        .render_flat_at(&config::edit::Path::default(), verb)
        .map_err(Failure::command)?;
    Ok(ConfigReply { text, ..reply })
}

pub(crate) fn config_version(reply: &ConfigReply, _: ViewOptions) -> String {
    reply.stderr_notes()
}
