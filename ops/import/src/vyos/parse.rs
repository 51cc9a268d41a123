//! Parses `set` commands and the block form of `config.boot` into the same tree.

use crate::report::ImportError;
use crate::source::{MAX_NODES, Node};
use crate::statement::MAX_DEPTH;

/// The commands of a script that change no setting.
const SESSION_COMMANDS: [&str; 5] = ["configure", "commit", "save", "exit", "comment"];

#[derive(Clone, Copy, Eq, PartialEq)]
enum Terminator {
    Line,
    Open,
    Close,
    File,
}

struct Parser<'a> {
    rest: &'a str,
    line: u32,
    word_count: u32,
}

pub(super) fn parse(text: &str) -> Result<Node, ImportError> {
    let mut root = Node::default();
    Parser {
        rest: text,
        line: 1,
        word_count: 0,
    }
    .parse_block(&mut root, 0)?;
    root.merge_repeated();
    Ok(root)
}

fn error(line: u32, message: &str) -> ImportError {
    ImportError::Syntax(line, message.to_owned())
}

impl<'a> Parser<'a> {
    fn parse_block(&mut self, block: &mut Node, depth: usize) -> Result<(), ImportError> {
        loop {
            let line = self.line;
            let (words, end) = self.statement()?;
            let words = match words.split_first() {
                None if end == Terminator::Open => {
                    return Err(error(line, "'{' follows no keyword"));
                }
                Some((command, path)) if depth == 0 && end != Terminator::Open => {
                    match command.as_str() {
                        "set" => path,
                        other if SESSION_COMMANDS.contains(&other) => &[],
                        // Logins are not imported.
                        "delete" if path.iter().take(2).eq(["system", "login"]) => &[],
                        _ => {
                            return Err(error(
                                line,
                                "expected 'set' or a block; use config.boot or the output of 'show configuration commands'",
                            ));
                        }
                    }
                }
                _ => &words,
            };
            if depth + words.len() > MAX_DEPTH {
                return Err(error(line, "the statement is nested too deeply"));
            }
            let node = words
                .iter()
                .fold(&mut *block, |node, word| node.push(word, line));
            match end {
                Terminator::Line => {}
                Terminator::Open => self.parse_block(node, depth + words.len())?,
                Terminator::Close if depth == 0 => return Err(error(line, "'}' closes no block")),
                Terminator::File if depth > 0 => {
                    return Err(error(
                        block.origin.line.unwrap_or(line),
                        "the file ends before the '}' of this block",
                    ));
                }
                Terminator::Close | Terminator::File => return Ok(()),
            }
        }
    }

    fn advance(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.line += taken.matches('\n').map(|_| 1).sum::<u32>();
        self.rest = rest;
        taken
    }

    fn take_until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.advance(self.rest.find(is_end).unwrap_or(self.rest.len()))
    }

    fn statement(&mut self) -> Result<(Vec<String>, Terminator), ImportError> {
        let mut words: Vec<String> = Vec::new();
        loop {
            self.take_until(|c| c == '\n' || !c.is_whitespace());
            let is_command = words.first().is_some_and(|it| it == "set");
            match self.rest.chars().next() {
                None => return Ok((words, Terminator::File)),
                Some('\n') => {
                    self.advance(1);
                    return Ok((words, Terminator::Line));
                }
                Some('/') if words.is_empty() && self.rest.starts_with("/*") => {
                    let end = self
                        .rest
                        .find("*/")
                        .ok_or_else(|| error(self.line, "the comment does not end"))?;
                    self.advance(end + 2);
                }
                Some(c)
                    if c == '#' && (is_command || words.is_empty())
                        || words.is_empty() && self.rest.starts_with("//") =>
                {
                    self.take_until(|c| c == '\n');
                }
                Some('\'') => words.push(self.single_quoted()?),
                Some('"') => words.push(self.double_quoted(is_command)?),
                Some('‘' | '’' | '“' | '”') if is_command => {
                    return Err(error(self.line, "it has a typographic quote; use ' or \""));
                }
                Some(_) => match self.take_until(char::is_whitespace) {
                    "{" => return Ok((words, Terminator::Open)),
                    "}" => return Ok((words, Terminator::Close)),
                    word => words.push(word.to_owned()),
                },
            }
            self.word_count += 1;
            if self.word_count > MAX_NODES {
                return Err(ImportError::TooLarge("500,000 words"));
            }
        }
    }

    /// VyOS does not escape a quote inside the value, so only one before white space ends it.
    fn single_quoted(&mut self) -> Result<String, ImportError> {
        self.advance(1);
        let mut word = String::new();
        loop {
            word.push_str(self.take_until(|c| c == '\'' || c == '\n'));
            if !self.rest.starts_with('\'') {
                return Err(error(self.line, "the quote does not end on this line"));
            }
            if self.rest.starts_with("'\\''") {
                self.advance(4);
            } else {
                self.advance(1);
                if self.rest.chars().next().is_none_or(char::is_whitespace) {
                    return Ok(word);
                }
            }
            word.push('\'');
        }
    }

    /// In a command the value must end on its line, so that a missing quote cannot hide the next commands.
    fn double_quoted(&mut self, is_command: bool) -> Result<String, ImportError> {
        let (mut word, mut chars) = (String::new(), self.rest.char_indices().skip(1).peekable());
        while let Some((index, c)) = chars.next() {
            match c {
                '"' if chars.peek().is_none_or(|it| it.1.is_whitespace()) => {
                    self.advance(index + 1);
                    return Ok(word);
                }
                '"' => break,
                '\n' if is_command => break,
                '\\' => word.push(
                    chars
                        .next_if(|it| matches!(it.1, '"' | '\\'))
                        .map_or(c, |it| it.1),
                ),
                _ => word.push(c),
            }
        }
        Err(error(self.line, "the quote does not end"))
    }
}
