//! Splits text into lines of tokens with positions.

use std::borrow::Cow;

use crate::candidate::LocatedText;
use crate::problem::{Position, Problem};

/// The maximum token length in characters, except for certificates and their keys. The name of an entry is repeated
/// in the paths and messages of everything below it, so a name of unlimited length could make the output unbounded.
const MAX_TOKEN_CHARS: usize = 255;
/// The maximum length of a certificate, key or revocation list.
const MAX_PEM_CHARS: usize = 90_000;
const PEM_KEYWORDS: [&str; 6] = [
    "certificate",
    "ca-certificate",
    "issuer",
    "private-key",
    "revocation-list",
    "tls-key",
];

/// A token of the input, with its position. Only quoted tokens are copied.
#[derive(Clone, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: Cow<'a, str>,
    pub(super) at: Option<Position>,
}

impl Token<'_> {
    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        self.text.eq_ignore_ascii_case(keyword)
    }

    pub(super) fn to_located_text(&self, text: impl Into<String>) -> LocatedText {
        LocatedText {
            text: text.into(),
            at: self.at,
        }
    }
}

/// An input line that has at least one token.
#[derive(Clone, Debug)]
pub(super) struct Line<'a> {
    pub(super) words: Vec<Token<'a>>,
    /// The number of columns before the first token, which shows the intended nesting.
    pub(super) indent: u32,
    /// The comment lines since the previous line.
    pub(super) comments_above: Vec<&'a str>,
    /// The comment after the last token; empty if there is none.
    pub(super) comment: &'a str,
}

/// Tokenizes each line that is not blank or a comment, or yields the error of its first invalid token.
pub(super) fn tokenize_lines(text: &str) -> impl Iterator<Item = Result<Line<'_>, Problem>> {
    let mut comments = Vec::new();
    (1..)
        .zip(text.lines())
        .filter_map(move |(number, text)| match tokenize(text, number) {
            Ok((words, comment)) if words.is_empty() => {
                comments.extend(Some(comment).filter(|it| !it.is_empty()));
                None
            }
            Ok((words, comment)) => Some(Ok(Line {
                indent: words.first()?.at?.column - 1,
                words,
                comments_above: core::mem::take(&mut comments),
                comment,
            })),
            Err(problem) => Some(Err(problem)),
        })
}

/// The comment lines after the last line that has a token.
pub(super) fn final_comments(text: &str) -> Vec<&str> {
    let lines = text
        .lines()
        .rev()
        .map(str::trim)
        .filter(|it| !it.is_empty());
    let mut comments: Vec<_> = lines.take_while(|it| it.starts_with('#')).collect();
    comments.reverse();
    comments
}

/// Splits one line into tokens, each with its starting column, counted in characters from 1.
pub fn split_tokens(line: &str) -> Result<Vec<(String, u32)>, Problem> {
    let column = |word: &Token<'_>| word.at.map_or(1, |at| at.column);
    let words = tokenize(line, 1)?.0.into_iter();
    Ok(words
        .map(|word| (word.text.to_string(), column(&word)))
        .collect())
}

/// Returns the tokens of one line, and its comment.
fn tokenize(text: &str, line: u32) -> Result<(Vec<Token<'_>>, &str), Problem> {
    let (mut words, mut rest, mut column) = (Vec::new(), text, 1_u32);
    // `rest` starts at the previous word, which has `length` bytes.
    let mut length = 0;
    loop {
        let next = rest.split_at(length).1.trim_start();
        if next.is_empty() || next.starts_with('#') {
            return Ok((words, next.trim_end()));
        }
        let passed = rest.split_at(rest.len() - next.len()).0.chars().count();
        column = column.saturating_add(u32::try_from(passed).unwrap_or(u32::MAX));
        rest = next;
        let at = Position { line, column };
        let word = if let Some(inside) = rest.strip_prefix('"') {
            let (mut letters, mut word) = (inside.chars(), String::new());
            read_quoted(&mut letters, &mut word).map_err(|fault| quote_problem(at, fault))?;
            length = rest.len() - letters.as_str().len();
            if letters.next().is_some_and(|next| !next.is_whitespace()) {
                return Err(quote_problem(at, QuoteError::TextAfterQuote));
            }
            Cow::Owned(word)
        } else {
            length = rest.find(char::is_whitespace).unwrap_or(rest.len());
            Cow::Borrowed(rest.split_at(length).0)
        };
        let is_pem_leaf = |leaf: &Token<'_>| PEM_KEYWORDS.iter().any(|it| leaf.is_keyword(it));
        let is_pem = word.len() > MAX_TOKEN_CHARS && words.last().is_some_and(is_pem_leaf);
        let limit = if is_pem {
            MAX_PEM_CHARS
        } else {
            MAX_TOKEN_CHARS
        };
        if word.len() > limit && word.chars().nth(limit).is_some() {
            let reason = format!("a word has {limit} characters at most");
            let next_step = "shorten it; is a quote or a line break missing?";
            let problem = Problem::error(Some(at), "word", reason, next_step);
            if crate::secrets::may_contain_secret(text) {
                return Err(problem);
            }
            return Err(problem.with_value(&word));
        }
        words.push(Token {
            text: word,
            at: Some(at),
        });
    }
}

#[derive(Clone, Copy)]
enum QuoteError {
    Unterminated,
    UnknownEscape(char),
    TextAfterQuote,
}

/// Reads a quoted token up to its closing quote, and appends the unescaped text to `word`.
fn read_quoted(rest: &mut impl Iterator<Item = char>, word: &mut String) -> Result<(), QuoteError> {
    loop {
        let c = rest.next().ok_or(QuoteError::Unterminated)?;
        match c {
            '"' => return Ok(()),
            '\\' => {
                let escape = rest.next().ok_or(QuoteError::Unterminated)?;
                word.push(match escape {
                    '"' | '\\' => escape,
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    unknown => return Err(QuoteError::UnknownEscape(unknown)),
                });
            }
            c => word.push(c),
        }
    }
}

fn quote_problem(at: Position, fault: QuoteError) -> Problem {
    let error =
        |reason: &str, next_step| Problem::error(Some(at), "quoted word", reason, next_step);
    match fault {
        QuoteError::Unterminated => error(
            "the quoted word has no closing quote on this line",
            "end it with \"",
        ),
        QuoteError::UnknownEscape(c) => error(
            &format!("{c:?} cannot follow a backslash in a quoted word"),
            r#"type \\ for a backslash, \" for a quote, \n, \r or \t"#,
        ),
        QuoteError::TextAfterQuote => error(
            "text directly follows the closing quote",
            "put a space between",
        ),
    }
}
