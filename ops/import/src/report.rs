//! The result of an import: a configuration, and notes on how it differs from the source.

use std::collections::BTreeSet;
use std::fmt;

use crate::source::{Node, Origin, is_unprintable, shorten};
use crate::statement::{Statement, placeholder};

/// Substrings that mark a keyword as secret. An import note omits the words after such a keyword.
const SECRET_KEYWORD_SUBSTRINGS: [&str; 8] = [
    "key",
    "secret",
    "pass",
    "community",
    "token",
    "psk",
    "-iv",
    "notify",
];

/// Why a file cannot be imported at all.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ImportError {
    /// A syntax error, with its line and description. It is fatal, because a guess could attach a rule to the wrong
    /// block.
    #[error("line {0}: {1}")]
    Syntax(u32, String),
    /// The file has nothing to convert.
    #[error("it contains no {0}")]
    Missing(&'static str),
    /// The file exceeds a limit.
    #[error("it has more than {0}")]
    TooLarge(&'static str),
}

/// The result of an import: the converted configuration and its notes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ImportResult {
    /// The converted configuration text, in Tandem's grammar.
    pub configuration: String,
    /// The notes on differences and problems, ordered by kind and then by line.
    pub notes: Vec<Note>,
}

impl ImportResult {
    /// Whether the configuration can be committed as it is.
    pub fn is_valid(&self) -> bool {
        self.notes.iter().all(|it| it.kind != NoteKind::NeedsValue)
    }
}

/// The category of an import note, from least to most urgent.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum NoteKind {
    /// A source statement was not converted.
    Dropped,
    /// The output behaves differently from the source.
    Changed,
    /// Validation of the output gave a warning.
    Warning,
    /// Something that worked with the source may be unreachable.
    Reachability,
    /// A source statement that may restrict access or protect traffic was not converted.
    Security,
    /// The output is invalid until the user supplies or corrects a value.
    NeedsValue,
}

impl NoteKind {
    /// The note kind's name in text and JSON output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dropped => "dropped",
            Self::Changed => "changed",
            Self::Warning => "warning",
            Self::Reachability => "reachability",
            Self::Security => "security",
            Self::NeedsValue => "supply",
        }
    }
}

/// An import note: one difference from the source configuration, or one problem of the output.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Note {
    /// The note's category.
    pub kind: NoteKind,
    /// The line number in the source file that the note concerns.
    pub source_line: Option<u32>,
    /// The line number in the converted configuration that the note concerns.
    pub output_line: Option<u32>,
    /// The source statement or configuration path that the note concerns.
    pub subject: String,
    /// A description of the difference or problem, and what the user should do.
    pub message: String,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.kind.name())?;
        if let Some(line) = self.source_line {
            write!(f, "line {line}: ")?;
        }
        if let Some(line) = self.output_line {
            write!(f, "output line {line}: ")?;
        }
        f.write_str(&format!("{}: {}", self.subject, self.message).replace(is_unprintable, "?"))
    }
}

#[derive(Default)]
pub(crate) struct ImportNotes {
    notes: Vec<Note>,
    /// The lost restrictions that the user must accept, by source line.
    decisions: BTreeSet<(Option<u32>, String)>,
}

impl ImportNotes {
    pub(crate) fn dropped(&mut self, origin: &Origin, message: &str) {
        self.add_note(NoteKind::Dropped, &statement_at(origin), message);
    }

    pub(crate) fn changed(&mut self, origin: &Origin, message: &str) {
        self.add_note(NoteKind::Changed, &statement_at(origin), message);
    }

    pub(crate) fn lose_reachability(&mut self, origin: &Origin, message: &str) {
        self.add_note(NoteKind::Reachability, &statement_at(origin), message);
    }

    /// Reports a lost protection that needs no decision.
    pub(crate) fn lose_protection(&mut self, origin: &Origin, message: &str) {
        self.add_note(NoteKind::Security, &statement_at(origin), message);
    }

    pub(crate) fn note_unauthenticated_vrrp(&mut self, origin: &Origin) {
        self.lose_protection(
            origin,
            "VRRPv3 has no password, so filter IP protocol 112 on the switch ports of hosts",
        );
    }

    /// Reports `node` as dropped, with everything below it.
    pub(crate) fn drop_node(&mut self, node: &Node, message: &str) {
        node.mark_read();
        self.dropped(&node.origin, message);
    }

    /// Reports a lost restriction, and makes the output invalid until the user accepts `consequence`.
    pub(crate) fn require_decision(&mut self, origin: &Origin, consequence: &str) {
        let statement = statement_at(origin);
        self.add_note(NoteKind::Security, &statement, consequence);
        let (subject, line) = (redacted_subject(&statement), origin.line.unwrap_or(1));
        self.decisions.insert((
            origin.line,
            format!(
                "delete this line to accept that {consequence} (source line {line}: {subject})"
            ),
        ));
    }

    /// Requires a decision on each of `nodes`, which are dropped with everything below them.
    pub(crate) fn drop_restrictions<'a>(
        &mut self,
        nodes: impl IntoIterator<Item = &'a Node>,
        consequence: &str,
    ) {
        for node in nodes {
            node.mark_read();
            self.require_decision(&node.origin, consequence);
        }
    }

    /// Requires a decision on each unread setting of `sections`, in which any setting may be a restriction.
    pub(crate) fn drop_unread_restrictions(&mut self, sections: Vec<&Node>) {
        self.drop_restrictions(
            sections.into_iter().flat_map(Node::take_unread),
            "this setting is not carried over",
        );
    }

    /// Lists the unread settings below `node`, in one note for each block. The notes have keywords but no values.
    pub(crate) fn list_unread(&mut self, node: &Node) {
        let (read, unread): (Vec<_>, Vec<_>) = node.children.iter().partition(|it| it.is_read());
        if node.origin.line.is_none() {
            for section in unread {
                self.dropped(&section.origin, "not carried over");
            }
        } else if !unread.is_empty() {
            let path = node.origin.path();
            let words: BTreeSet<_> = unread.iter().map(|it| shorten(it.word())).collect();
            let list = if unread.iter().any(|it| it.is_text)
                || path.iter().any(|it| is_secret_keyword(it))
            {
                "some of its values".to_owned()
            } else {
                Vec::from_iter(words).join(", ")
            };
            self.dropped(&node.origin, &format!("not carried over: {list}"));
        }
        for child in read {
            self.list_unread(child);
        }
    }

    pub(crate) fn add_note(&mut self, kind: NoteKind, statement: &Statement, message: &str) {
        self.notes.push(Note {
            kind,
            source_line: statement.line,
            output_line: None,
            subject: redacted_subject(statement),
            message: message.to_owned(),
        });
    }

    /// Adds a note for each of `statements`, which are omitted from the output with their whole bodies.
    pub(crate) fn note_dropped(&mut self, statements: &[Statement], message: &str) {
        for statement in statements {
            self.add_note(NoteKind::Dropped, statement, message);
        }
    }

    /// Renders and validates `authority`, and returns the configuration with all notes.
    pub(crate) fn finish(mut self, authority: &Statement) -> ImportResult {
        let mut configuration = "config ".to_owned();
        authority.render(&mut configuration, 0);
        // The set exists only as long as one of these lines does.
        for (_, decision) in &self.decisions {
            Statement::new(
                "config",
                &[
                    "authority",
                    "address-set",
                    "undecided",
                    "address",
                    &placeholder(decision),
                ],
            )
            .render(&mut configuration, 0);
        }
        let (_, problems) = config::parse_and_validate_with_counts(&configuration);
        let lines: Vec<_> = configuration.lines().collect();
        for problem in problems.listed() {
            let output_line = problem.at.map(|at| at.line);
            let text =
                output_line.and_then(|it| lines.get(usize::try_from(it).ok()?.checked_sub(1)?));
            let placeholder =
                text.and_then(|it| it.split_once(config::MISSING_IMPORT_VALUE_PREFIX));
            let advice = format!("{}; {}", problem.reason, problem.suggested_fix);
            let message = match (placeholder, &problem.value) {
                (Some((_, what)), _) => what.trim_end_matches('"').to_owned(),
                (None, Some(value)) => format!("'{value}': {advice}"),
                (None, None) => advice,
            };
            let kind = if problem.is_error() {
                NoteKind::NeedsValue
            } else {
                NoteKind::Warning
            };
            self.notes.push(Note {
                kind,
                source_line: None,
                output_line,
                subject: problem.path.clone(),
                message,
            });
        }
        if problems.omitted_problem_count() > 0 {
            let message = format!(
                "{} more problems are not listed; fix the others, then run 'tandem validate'",
                problems.omitted_problem_count()
            );
            self.add_note(NoteKind::Warning, authority, &message);
        }
        self.notes
            .sort_by_key(|it| (it.kind, it.source_line, it.output_line));
        let mut seen = BTreeSet::new();
        self.notes.retain(|it| seen.insert(it.to_string()));
        ImportResult {
            configuration,
            notes: self.notes,
        }
    }
}

fn statement_at(origin: &Origin) -> Statement {
    Statement {
        line: origin.line,
        ..Statement::from_words(&origin.path(), 0)
    }
}

fn is_secret_keyword(word: &str) -> bool {
    let lower = word.to_lowercase();
    SECRET_KEYWORD_SUBSTRINGS
        .iter()
        .any(|it| lower.contains(it))
}

/// The first line of a statement, without secrets.
fn redacted_subject(statement: &Statement) -> String {
    let mut words = Vec::new();
    for word in statement.words() {
        if is_secret_keyword(word) {
            words.extend(word.split(['=', ' ']).next());
            break;
        }
        words.push(word);
    }
    words.join(" ")
}
