//! Parses SSR's configuration text.
//!
//! The grammar does not mark the start of a block. The schema decides for the keywords that Tandem has, and
//! indentation decides for all others.

use std::iter::Peekable;

use config::schema::{Branch, CONFIG, Item};

use crate::report::ImportError;
use crate::statement::{MAX_DEPTH, Statement};

struct SourceLine {
    number: u32,
    indent: usize,
    words: Vec<String>,
}

impl SourceLine {
    fn is_exit(&self) -> bool {
        self.words == ["exit"]
    }

    fn starts_with_config(&self) -> bool {
        let first = self.words.first();
        first.is_some_and(|it| it == "config" || it == "configure")
    }

    fn error(&self, message: &str) -> ImportError {
        ImportError::Syntax(self.number, message.to_owned())
    }
}

type Lines = Peekable<std::vec::IntoIter<SourceLine>>;

/// The schema of the enclosing block, if Tandem has that block.
type Schema = Option<&'static Branch>;

/// Parses SSR's configuration text into its `config` block, with repeated blocks merged.
pub(super) fn parse(text: &str) -> Result<Statement, ImportError> {
    let mut lines = tokenize_lines(text)?.into_iter().peekable();
    let mut config = Statement::default();
    while let Some(line) = lines.next() {
        if line.is_exit() {
            return Err(line.error("'exit' closes no block; check the indentation above it"));
        }
        let (_, words) = line.words.split_at(usize::from(line.starts_with_config()));
        if words.is_empty() {
            let body = parse_block_body(&mut lines, &line, Some(&CONFIG), 0)?;
            config.body.extend(body);
        } else {
            let statement = parse_statement(&mut lines, &line, words, Some(&CONFIG), 0)?;
            config.body.push(statement);
        }
    }
    config.merge_repeated();
    Ok(config)
}

/// Splits the text into lines of words. A quoted word, such as a certificate, may span lines.
fn tokenize_lines(text: &str) -> Result<Vec<SourceLine>, ImportError> {
    let mut lines = Vec::new();
    let mut open: Option<String> = None;
    for (number, text) in (1..).zip(text.lines()) {
        if open.is_none() {
            lines.push(SourceLine {
                number,
                indent: text.len() - text.trim_start().len(),
                words: Vec::new(),
            });
        }
        if let Some(line) = lines.last_mut() {
            open = split_words(text, open, &mut line.words);
        }
    }
    if let (Some(_), Some(line)) = (open, lines.last()) {
        return Err(line.error("the closing quote is missing"));
    }
    lines.retain(|it| !it.words.is_empty());
    Ok(lines)
}

/// Appends the words of one line, and returns the quoted word that is still open at its end.
fn split_words(text: &str, mut open: Option<String>, words: &mut Vec<String>) -> Option<String> {
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, &mut open) {
            ('"', Some(_)) => words.extend(open.take()),
            ('\\', Some(word)) => match chars.next() {
                Some(escaped @ ('"' | '\\')) => word.push(escaped),
                other => word.extend([c].into_iter().chain(other)),
            },
            (_, Some(word)) => word.push(c),
            ('"', None) => open = Some(String::new()),
            ('#', None) => break,
            (_, None) if c.is_whitespace() => {}
            (_, None) => {
                let rest = chars.by_ref().take_while(|it| !it.is_whitespace());
                words.push([c].into_iter().chain(rest).collect());
            }
        }
    }
    open.map(|word| word + " ")
}

fn parse_block_body(
    lines: &mut Lines,
    opening: &SourceLine,
    schema: Schema,
    depth: usize,
) -> Result<Vec<Statement>, ImportError> {
    let mut body = Vec::new();
    while let Some(line) = lines.next() {
        if line.is_exit() {
            return Ok(body);
        }
        let statement = parse_statement(lines, &line, &line.words, schema, depth + 1)?;
        body.push(statement);
    }
    Err(opening.error("the file ends before the 'exit' of this block"))
}

/// Parses the statement in `words`, which are the rest of `line`, and the block that it opens.
fn parse_statement(
    lines: &mut Lines,
    line: &SourceLine,
    words: &[String],
    parent: Schema,
    depth: usize,
) -> Result<Statement, ImportError> {
    if depth > MAX_DEPTH {
        return Err(line.error("blocks are nested too deeply"));
    }
    let name = words.first().map_or("", String::as_str);
    let is_key = |parent: &Branch| parent.keys.iter().any(|key| key.name == name);
    let (schema, is_leaf) = match parent.and_then(|it| it.item(name)) {
        Some(Item::Branch(branch)) => (Some(branch), false),
        Some(Item::Leaf(_)) => (None, true),
        // Tandem has the settings of an address family one level up.
        None if name == "address-family" => (parent, false),
        None => (None, parent.is_some_and(is_key)),
    };
    let keys = ssr_block_key_count(parent.map_or("", |it| it.name), name, schema);
    let (own, rest) = keys
        .and_then(|keys| words.split_at_checked(keys + 1))
        .unwrap_or((words, &[]));
    let mut result = Statement::from_words(own, line.number);
    let is_indented = lines.peek().is_some_and(|next| {
        if next.is_exit() {
            next.indent == line.indent && line.indent > 0
        } else {
            next.indent > line.indent
        }
    });
    let is_flat =
        line.starts_with_config() && lines.peek().is_none_or(SourceLine::starts_with_config);
    result.is_block = keys.is_some() || (is_indented && !is_leaf && !is_flat);
    if !rest.is_empty() {
        let inner = parse_statement(lines, line, rest, schema, depth + 1)?;
        result.body.push(inner);
    } else if result.is_block && !is_flat {
        result.body = parse_block_body(lines, line, schema, depth)?;
    }
    Ok(result)
}

/// The number of keys that SSR gives a block; `None` for a leaf or an unknown keyword.
fn ssr_block_key_count(parent: &str, name: &str, schema: Schema) -> Option<usize> {
    match (parent, name) {
        ("service-route", "peer") | ("user", "role") => None,
        ("neighbor", "multihop" | "neighbor-policy" | "prefix-limit")
        | ("device-interface", "pppoe" | "traffic-engineering")
        | ("network-interface", "vrrp") => Some(0),
        ("router", "peer")
        | ("neighbor" | "routing-protocol", "address-family")
        | (_, "port-range") => Some(1),
        _ => schema.map(|it| it.keys.len()),
    }
}
