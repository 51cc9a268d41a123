//! Splits text into lines of tokens with positions.

use std::borrow::Cow;

use crate::candidate::Word;

use crate::problem::{Position, Problem, Severity};
use crate::text::excerpt;

/// Longest word, in characters; no value of the schema is half as long. Names stand in the paths of
/// everything below them and in what is said about it, so one long word would be repeated at will.
const LONGEST_WORD: usize = 255;

/// A word of the input. Only quoted words are copied.
#[derive(Clone, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: Cow<'a, str>,
    pub(super) at: Option<Position>,
}

impl Token<'_> {
    pub(super) fn is(&self, keyword: &str) -> bool {
        self.text.eq_ignore_ascii_case(keyword)
    }

    /// A word for the tree, at this token's position.
    pub(super) fn word(&self, text: impl Into<String>) -> Word {
        Word {
            text: text.into(),
            at: self.at,
        }
    }
}

/// One line that says something.
#[derive(Clone, Debug)]
pub(super) struct Line<'a> {
    pub(super) words: Vec<Token<'a>>,
    /// Columns before its first word: what people mean by nesting.
    pub(super) indent: u32,
}

/// Every line that says something, or the error of its first broken word.
pub(super) fn lines(text: &str) -> impl Iterator<Item = Result<Line<'_>, Problem>> {
    (1..)
        .zip(text.lines())
        .filter_map(|(number, text)| match words(text, number) {
            Ok(words) => {
                let indent = words.first()?.at?.column - 1;
                Some(Ok(Line { words, indent }))
            }
            Err(problem) => Some(Err(problem)),
        })
}

/// The words of one line, each with the column at which it begins, counted in characters from 1.
pub fn split(line: &str) -> Result<Vec<(String, u32)>, Problem> {
    let column = |word: &Token<'_>| word.at.map_or(1, |at| at.column);
    let words = words(line, 1)?.into_iter();
    Ok(words
        .map(|word| (word.text.to_string(), column(&word)))
        .collect())
}

fn words(text: &str, line: u32) -> Result<Vec<Token<'_>>, Problem> {
    let (mut words, mut rest, mut column) = (Vec::new(), text, 1_u32);
    // `rest` starts at the previous word, which has `length` bytes.
    let mut length = 0;
    loop {
        let next = rest.split_at(length).1.trim_start();
        if next.is_empty() || next.starts_with('#') {
            return Ok(words);
        }
        let passed = rest.split_at(rest.len() - next.len()).0.chars().count();
        column = column.saturating_add(u32::try_from(passed).unwrap_or(u32::MAX));
        rest = next;
        let at = Position { line, column };
        let word = if let Some(inside) = rest.strip_prefix('"') {
            let (mut letters, mut word) = (inside.chars(), String::new());
            quoted(&mut letters, &mut word).map_err(|fault| broken(at, fault))?;
            length = rest.len() - letters.as_str().len();
            if letters.next().is_some_and(|next| !next.is_whitespace()) {
                return Err(broken(at, Broken::Glued));
            }
            Cow::Owned(word)
        } else {
            length = rest.find(char::is_whitespace).unwrap_or(rest.len());
            Cow::Borrowed(rest.split_at(length).0)
        };
        if word.len() > LONGEST_WORD && word.chars().nth(LONGEST_WORD).is_some() {
            return Err(too_long(at, &word));
        }
        words.push(Token {
            text: word,
            at: Some(at),
        });
    }
}

/// What can be wrong with a quoted word.
#[derive(Clone, Copy)]
enum Broken {
    Open,
    Escape(char),
    Glued,
}

/// Reads up to the closing quote.
fn quoted(rest: &mut impl Iterator<Item = char>, word: &mut String) -> Result<(), Broken> {
    loop {
        let c = rest.next().ok_or(Broken::Open)?;
        match c {
            '"' => return Ok(()),
            '\\' => {
                let escape = rest.next().ok_or(Broken::Open)?;
                word.push(match escape {
                    '"' | '\\' => escape,
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    unknown => return Err(Broken::Escape(unknown)),
                });
            }
            c => word.push(c),
        }
    }
}

fn too_long(at: Position, word: &str) -> Problem {
    Problem {
        severity: Severity::Error,
        at: Some(at),
        path: "word".to_owned(),
        value: Some(excerpt(word).into_owned()),
        reason: format!("a word has {LONGEST_WORD} characters at most"),
        next_step: "shorten it; is a quote or a line break missing?".to_owned(),
    }
}

fn broken(at: Position, fault: Broken) -> Problem {
    let (reason, next_step) = match fault {
        Broken::Open => (
            "the quoted word has no closing quote on this line".to_owned(),
            "end it with \"".to_owned(),
        ),
        Broken::Escape(c) => (
            format!("{c:?} cannot follow a backslash in a quoted word"),
            r#"type \\ for a backslash, \" for a quote, \n, \r or \t"#.to_owned(),
        ),
        Broken::Glued => (
            "text directly follows the closing quote".to_owned(),
            "put a space between".to_owned(),
        ),
    };
    Problem {
        severity: Severity::Error,
        at: Some(at),
        path: "quoted word".to_owned(),
        value: None,
        reason,
        next_step,
    }
}
