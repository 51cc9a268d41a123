//! Parses the block structure of `keepalived.conf`.

use crate::report::ImportError;
use crate::statement::{MAX_DEPTH, Statement};

enum Token {
    Words(Vec<String>),
    Open,
    Close,
}

/// Parses a `keepalived.conf` into a block that holds its top-level statements.
pub(super) fn parse(text: &str) -> Result<Statement, ImportError> {
    let (mut current, mut outer) = (Statement::default(), Vec::new());
    for (line, text) in (1..).zip(text.lines()) {
        let error = |message: &str| ImportError::Syntax(line, message.to_owned());
        for token in tokenize(text) {
            match token {
                Token::Words(words) => current.body.push(Statement::from_words(&words, line)),
                Token::Open if outer.len() >= MAX_DEPTH => {
                    return Err(error("blocks are nested too deeply"));
                }
                Token::Open => {
                    let keyword = current.body.pop_if(|it| !it.is_block);
                    let mut block = keyword.ok_or_else(|| error("'{' follows no keyword"))?;
                    block.is_block = true;
                    outer.push(std::mem::replace(&mut current, block));
                }
                Token::Close => {
                    let parent = outer.pop().ok_or_else(|| error("'}' closes no block"))?;
                    let block = std::mem::replace(&mut current, parent);
                    current.body.push(block);
                }
            }
        }
    }
    if let Some(line) = current.line {
        let message = "the file ends before the '}' of this block";
        return Err(ImportError::Syntax(line, message.to_owned()));
    }
    Ok(current)
}

fn tokenize(line: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        let mut word = String::new();
        match c {
            '#' | '!' => break,
            '{' => tokens.push(Token::Open),
            '}' => tokens.push(Token::Close),
            '"' => {
                while let Some(c) = chars.next().filter(|it| *it != '"') {
                    word.extend(if c == '\\' { chars.next() } else { Some(c) });
                }
            }
            _ if c.is_whitespace() => {}
            _ => {
                word.push(c);
                // Braces are part of a word with a parameter, such as `${NAME}`.
                let mut has_parameter = c == '$';
                while let Some(c) = chars.next_if(|it| {
                    !it.is_whitespace()
                        && !"#!".contains(*it)
                        && (has_parameter || !"{}".contains(*it))
                }) {
                    has_parameter |= c == '$';
                    word.push(c);
                }
            }
        }
        match tokens.last_mut() {
            _ if word.is_empty() => {}
            Some(Token::Words(words)) => words.push(word),
            _ => tokens.push(Token::Words(vec![word])),
        }
    }
    tokens
}
