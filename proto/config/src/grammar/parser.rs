//! Parses text into a candidate and reports every error. After an invalid line, the parser skips the lines
//! indented below it and continues.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::lexer::{self, Line, Token};
use crate::candidate::{Block, Candidate, PutOutcome, Word, path_of};
use crate::findings::Findings;
use crate::problem::{Position, Problem, Severity};
use crate::schema::{Branch, CONFIG, Item, Leaf, walk};
use crate::secrets::mask_if_secret;
use crate::text::{excerpt, nearest, strip_bom};

/// Reads a configuration. Values get their standard spelling; [`Candidate::validate`] checks them.
pub fn parse(text: &str) -> Result<Candidate, Vec<Problem>> {
    match read(text) {
        (candidate, findings) if !findings.has_error() => Ok(candidate),
        (_, findings) => Err(findings.finish().into_listed()),
    }
}

/// Parses `text` leniently. Returns the valid part as a candidate, and all syntax errors.
pub(crate) fn read(text: &str) -> (Candidate, Findings) {
    let (candidate, findings, _) = read_with_spelling(text);
    (candidate, findings)
}

/// Like [`read`], and also returns whether the text has a keyword or value in an alternative spelling.
pub(crate) fn read_with_spelling(text: &str) -> (Candidate, Findings, bool) {
    let mut parser = Parser {
        rest: lexer::lines(strip_bom(text)).peekable(),
        findings: Findings::default(),
        is_respelled: false,
    };
    let mut candidate = Candidate::default();
    if !text.trim_end().contains('\n') && text.trim().contains('\r') {
        let at = Some(Position { line: 1, column: 1 });
        let problem = candidate
            .config
            .block_problem("its lines end with CR only", "use LF or CR LF");
        parser.findings.error(Problem {
            at,
            path: display_path(""),
            ..problem
        });
    } else {
        parser.parse_top_level(&mut candidate.config);
    }
    (candidate, parser.findings, parser.is_respelled)
}

struct Parser<I: Iterator> {
    rest: core::iter::Peekable<I>,
    findings: Findings,
    is_respelled: bool,
}

/// A block whose `exit` has not been read yet, with the position at which it was opened.
struct OpenBlock {
    at: Option<Position>,
}

impl<'t, I: Iterator<Item = Result<Line<'t>, Problem>>> Parser<I> {
    /// Peeks at the next line. Lines with a lexer error are reported and skipped.
    fn peek(&mut self) -> Option<&Line<'t>> {
        while let Some(Err(problem)) = self.rest.next_if(Result::is_err) {
            self.findings.error(problem);
        }
        self.rest.peek()?.as_ref().ok()
    }

    fn next_if(&mut self, is_wanted: impl FnOnce(&Line<'t>) -> bool) -> Option<Line<'t>> {
        self.peek().filter(|line| is_wanted(line))?;
        self.rest.next()?.ok()
    }

    fn check_keyword_case(&mut self, keyword: &Token<'_>) {
        self.is_respelled |= keyword.text.bytes().any(|it| it.is_ascii_uppercase());
    }

    /// The value `token` of `leaf` in its standard spelling.
    fn standard_spelling(&mut self, leaf: &Leaf, token: &Token<'_>) -> Word {
        let text = leaf.standard(&token.text);
        self.is_respelled |= text != token.text;
        token.word(text)
    }

    /// Parses the top level, where each line starts with `config`, or `configure` as in the shell.
    fn parse_top_level(&mut self, config: &mut Block) {
        while let Some(line) = self.next_if(|_| true) {
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            self.check_keyword_case(first);
            match first.text.to_ascii_lowercase().as_str() {
                "config" | "configure" => self.parse_line(config, &line, first, rest),
                "exit" => self.report(
                    first,
                    "",
                    "there is no open block to close".to_owned(),
                    "remove it, or look for an extra exit above".to_owned(),
                ),
                _ => {
                    self.report(
                        first,
                        "",
                        "a configuration starts with config".to_owned(),
                        "begin with a line that says config".to_owned(),
                    );
                    self.skip_below(&line);
                }
            }
        }
    }

    /// Parses the lines of an open block, up to its `exit`.
    fn parse_block(&mut self, block: &mut Block, opened: &OpenBlock) {
        while let Some(line) = self.next_if(|_| true) {
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            if first.is("exit") {
                self.check_keyword_case(first);
                if let Some(extra) = rest.first() {
                    self.report(
                        extra,
                        &block.path,
                        "nothing can follow exit".to_owned(),
                        "put it on a line of its own".to_owned(),
                    );
                }
                return;
            }
            self.parse_line(block, &line, first, &line.words);
        }
        self.findings.error(Problem {
            severity: Severity::Error,
            at: opened.at,
            path: display_path(&block.path),
            value: None,
            reason: "the file ends before its exit".to_owned(),
            next_step: "add the missing exit; is the file complete?".to_owned(),
        });
    }

    /// Parses one line: descends from `parse_block` along its keywords, to a value or to a block that stays open.
    fn parse_line(
        &mut self,
        mut block: &mut Block,
        line: &Line<'_>,
        last: &Token<'t>,
        mut words: &[Token<'t>],
    ) {
        let mut last = last;
        loop {
            let Some((word, rest)) = words.split_first() else {
                let is_entry = !block.path.is_empty() && starts_with_config(line);
                // Among lines that all start with `config`, `config authority tenant lan` is an empty entry and opens
                // no block.
                if is_entry && self.peek().is_none_or(starts_with_config) {
                    return;
                }
                return self.parse_block(block, &OpenBlock { at: last.at });
            };
            self.check_keyword_case(word);
            if let Some(key) = block.branch.keys.iter().position(|key| word.is(key.name)) {
                return self.check_repeated_key(block, key, word, rest);
            }
            match block.branch.item(&word.text) {
                Some(Item::Leaf(leaf)) => return self.parse_value(block, leaf, word, rest),
                Some(Item::Branch(branch)) => {
                    let Some((keys, rest)) = rest.split_at_checked(branch.keys.len()) else {
                        self.report_missing_keys(block, branch, word, rest.len());
                        return self.skip_below(line);
                    };
                    block = self.enter(block, branch, keys, word.at);
                    words = rest;
                    last = word;
                }
                None => {
                    self.report_unknown_keyword(block, word);
                    return self.skip_below(line);
                }
            }
        }
    }

    /// Enters a container or a list entry. A key such as `80-90` also sets a leaf.
    fn enter<'b>(
        &mut self,
        parent: &'b mut Block,
        branch: &'static Branch,
        keys: &[Token<'t>],
        at: Option<Position>,
    ) -> &'b mut Block {
        if let [token] = keys
            && let Some((key, suffix)) = branch.split_key(&token.text)
        {
            self.is_respelled = true;
            let block = parent.enter(branch, &[token.word(key)], at);
            self.set_leaf(block, suffix.leaf, token.word(suffix.value), token);
            return block;
        }
        let keys: Vec<_> = branch
            .keys
            .iter()
            .zip(keys)
            .map(|(leaf, key)| self.standard_spelling(leaf, key))
            .collect();
        parent.enter(branch, &keys, at)
    }

    /// Checks a key that is repeated as a leaf, such as `name lan` inside `tenant lan`. `show config` prints this form;
    /// the two values must match.
    fn check_repeated_key(
        &mut self,
        block: &Block,
        key: usize,
        word: &Token<'_>,
        rest: &[Token<'t>],
    ) {
        let Some(value) = self.single_value(&block.path, word, rest) else {
            return;
        };
        let typed = block
            .branch
            .keys
            .get(key)
            .map(|leaf| self.standard_spelling(leaf, value));
        let Some(own) = block
            .keys
            .get(key)
            .filter(|own| Some(*own) != typed.as_ref())
        else {
            return;
        };
        self.report(
            value,
            &join(&block.path, &word.text),
            format!(
                "it is not {}, the {} of this block",
                excerpt(&own.text),
                word.text
            ),
            format!("type {}, or leave the line out", excerpt(&own.text)),
        );
    }

    fn parse_value(
        &mut self,
        block: &mut Block,
        leaf: &'static Leaf,
        word: &Token<'_>,
        rest: &[Token<'t>],
    ) {
        match rest {
            [token] => {
                let value = self.standard_spelling(leaf, token);
                self.set_leaf(block, leaf, value, token);
            }
            [number, unit] if let Some(value) = leaf.quantity(&number.text, &unit.text) => {
                self.is_respelled = true;
                self.set_leaf(block, leaf, number.word(value), number);
            }
            _ => {
                // The tokens after a secret may be part of the secret, so mask them too.
                let hidden: Vec<_> = rest.iter().take(2).map(|it| masked(leaf, it)).collect();
                self.single_value(&block.path, word, &hidden);
            }
        }
    }

    fn set_leaf(&mut self, block: &mut Block, leaf: &'static Leaf, value: Word, typed: &Token<'_>) {
        if let PutOutcome::Conflict(first) = block.put(leaf, value) {
            let place = first.at.map_or(String::new(), |at| format!(" at {at}"));
            self.report(
                &masked(leaf, typed),
                &join(&block.path, leaf.name),
                format!(
                    "it is already {}{place}, and takes one value",
                    excerpt(mask_if_secret(leaf, &first.text))
                ),
                "keep one of the two lines".to_owned(),
            );
        }
    }

    /// Returns the single value after the keyword `word`. Reports an error if there is none or more than one.
    fn single_value<'w>(
        &mut self,
        path: &str,
        word: &Token<'_>,
        rest: &'w [Token<'t>],
    ) -> Option<&'w Token<'t>> {
        match rest {
            [value] => Some(value),
            [] => {
                self.findings.error(Problem {
                    severity: Severity::Error,
                    at: word.at,
                    path: display_path(&join(path, &word.text)),
                    value: None,
                    reason: "no value follows it".to_owned(),
                    next_step: "type its value on the same line".to_owned(),
                });
                None
            }
            [_, extra, ..] => {
                self.report(
                    extra,
                    &join(path, &word.text),
                    "it takes one value on a line, and more follow".to_owned(),
                    "quote a value that has spaces; repeat the line for a list".to_owned(),
                );
                None
            }
        }
    }

    fn report_missing_keys(
        &mut self,
        block: &Block,
        branch: &'static Branch,
        word: &Token<'_>,
        typed: usize,
    ) {
        let keys: Vec<_> = branch.keys.iter().map(|key| key.name).collect();
        let missing = keys.get(typed..).unwrap_or_default().join(" and ");
        self.findings.error(Problem {
            severity: Severity::Error,
            at: word.at,
            path: display_path(&path_of(&block.path, branch, &[])),
            value: None,
            reason: format!("its {missing} is missing"),
            next_step: format!("type {} <{}>", branch.name, keys.join("> <")),
        });
    }

    fn report_unknown_keyword(&mut self, block: &Block, word: &Token<'_>) {
        self.findings.error_with(|| Problem {
            severity: Severity::Error,
            at: word.at,
            path: display_path(&block.path),
            value: Some(excerpt(&word.text).into_owned()),
            reason: "unknown keyword".to_owned(),
            next_step: suggest_keyword(word, block),
        });
    }

    /// Skips the lines indented below an invalid line, and its `exit`, so that one wrong keyword causes only one error.
    fn skip_below(&mut self, line: &Line<'_>) {
        let deeper = |next: &Line<'_>| next.indent > line.indent;
        if self.next_if(deeper).is_none() {
            return;
        }
        while self.next_if(deeper).is_some() {}
        let its_exit = |next: &Line<'_>| {
            let exit = next.words.first().is_some_and(|word| word.is("exit"));
            exit && next.indent == line.indent
        };
        self.next_if(its_exit);
    }

    fn report(&mut self, word: &Token<'_>, path: &str, reason: String, next_step: String) {
        self.findings.error(Problem {
            severity: Severity::Error,
            at: word.at,
            path: display_path(path),
            value: Some(excerpt(&word.text).into_owned()),
            reason,
            next_step,
        });
    }
}

fn starts_with_config(line: &Line<'_>) -> bool {
    line.words
        .first()
        .is_some_and(|it| it.is("config") || it.is("configure"))
}

fn masked(leaf: &Leaf, token: &Token<'_>) -> Token<'static> {
    Token {
        text: mask_if_secret(leaf, &token.text).to_owned().into(),
        at: token.at,
    }
}

/// Suggests a fix for a keyword that is not valid in `parse_block`.
fn suggest_keyword(word: &Token<'_>, block: &Block) -> String {
    if let Some(near) = nearest(&word.text, block.branch.words()) {
        return format!("did you mean {near}?");
    }
    if let Some(home) = keyword_parent(&word.text) {
        return format!("it belongs in {home}; is an exit missing or too many?");
    }
    match block.branch.words().collect::<Vec<_>>().as_slice() {
        [] => "no keyword is allowed here".to_owned(),
        words => format!("known here: {}", words.join(", ")),
    }
}

fn join(path: &str, word: &str) -> String {
    if path.is_empty() {
        word.to_owned()
    } else {
        format!("{path} {word}")
    }
}

/// Formats a configuration path for messages. The empty path of the root is shown as `config`.
fn display_path(path: &str) -> String {
    if path.is_empty() {
        CONFIG.name.to_owned()
    } else {
        path.to_owned()
    }
}

/// The path of the branch that contains the keyword `word`, if exactly one branch does.
fn keyword_parent(word: &str) -> Option<&'static str> {
    KEYWORD_PARENTS.get(word)?.as_deref()
}

/// Maps each schema keyword to the path of its branch, or to `None` if it occurs in several branches.
static KEYWORD_PARENTS: LazyLock<HashMap<&str, Option<String>>> = LazyLock::new(|| {
    let mut homes = HashMap::new();
    for place in walk() {
        let Item::Branch(branch) = place.item else {
            continue;
        };
        for item in branch.items {
            homes
                .entry(item.name())
                .and_modify(|home| *home = None)
                .or_insert_with(|| Some(place.path.clone()));
        }
    }
    homes
});
