//! Parses text into a candidate and reports every error. After an invalid line, the parser skips the lines
//! indented below it and continues.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::lexer::{self, Line, Token};
use crate::candidate::{Block, Candidate, Put, Word, path_of};
use crate::findings::Findings;
use crate::problem::{Position, Problem, Severity};
use crate::schema::{Branch, CONFIG, Item, Leaf, walk};
use crate::secrets::shown;
use crate::text::{excerpt, nearest, without_mark};

/// Reads a configuration. Values get their standard spelling; [`Candidate::validate`] checks them.
pub fn parse(text: &str) -> Result<Candidate, Vec<Problem>> {
    match read(text) {
        (candidate, findings) if !findings.has_error() => Ok(candidate),
        (_, findings) => Err(findings.finish().into_listed()),
    }
}

/// What of the text makes sense, and everything in it that does not.
pub(crate) fn read(text: &str) -> (Candidate, Findings) {
    let (candidate, findings, _) = read_with_spelling(text);
    (candidate, findings)
}

/// [`read`], and whether the text has a keyword or value in an alternative spelling.
pub(crate) fn read_with_spelling(text: &str) -> (Candidate, Findings, bool) {
    let mut parser = Parser {
        rest: lexer::lines(without_mark(text)).peekable(),
        findings: Findings::default(),
        is_respelled: false,
    };
    let mut candidate = Candidate::default();
    if !text.trim_end().contains('\n') && text.trim().contains('\r') {
        let at = Some(Position { line: 1, column: 1 });
        let problem = candidate
            .config
            .complain("its lines end with CR only", "use LF or CR LF");
        parser.findings.error(Problem {
            at,
            path: display(""),
            ..problem
        });
    } else {
        parser.top(&mut candidate.config);
    }
    (candidate, parser.findings, parser.is_respelled)
}

struct Parser<I: Iterator> {
    rest: core::iter::Peekable<I>,
    findings: Findings,
    is_respelled: bool,
}

/// A block that is open: where it was opened, and by how deep a line.
struct Opened {
    at: Option<Position>,
}

impl<'t, I: Iterator<Item = Result<Line<'t>, Problem>>> Parser<I> {
    /// The next line. Those with a broken word are reported and skipped.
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

    fn note_keyword(&mut self, keyword: &Token<'_>) {
        self.is_respelled |= keyword.text.bytes().any(|it| it.is_ascii_uppercase());
    }

    /// The value `token` of `leaf` in its standard spelling.
    fn standard(&mut self, leaf: &Leaf, token: &Token<'_>) -> Word {
        let text = leaf.standard(&token.text);
        self.is_respelled |= text != token.text;
        token.word(text)
    }

    /// Outside of everything: each line starts with `config`, or `configure` as in the shell.
    fn top(&mut self, config: &mut Block) {
        while let Some(line) = self.next_if(|_| true) {
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            self.note_keyword(first);
            match first.text.to_ascii_lowercase().as_str() {
                "config" | "configure" => self.line(config, &line, first, rest),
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

    /// Inside an open block, up to its exit.
    fn block(&mut self, block: &mut Block, opened: &Opened) {
        while let Some(line) = self.next_if(|_| true) {
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            if first.is("exit") {
                self.note_keyword(first);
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
            self.line(block, &line, first, &line.words);
        }
        self.findings.error(Problem {
            severity: Severity::Error,
            at: opened.at,
            path: display(&block.path),
            value: None,
            reason: "the file ends before its exit".to_owned(),
            next_step: "add the missing exit; is the file complete?".to_owned(),
        });
    }

    /// Follows the words of a line from `block` down, to a value or to a block that stays open.
    fn line(
        &mut self,
        mut block: &mut Block,
        line: &Line<'_>,
        last: &Token<'t>,
        mut words: &[Token<'t>],
    ) {
        let mut last = last;
        loop {
            let Some((word, rest)) = words.split_first() else {
                let is_entry = !block.path.is_empty() && begins_at_the_top(line);
                // `config authority tenant lan` among lines that all begin with config: an entry without more.
                if is_entry && self.peek().is_none_or(begins_at_the_top) {
                    return;
                }
                return self.block(block, &Opened { at: last.at });
            };
            self.note_keyword(word);
            if let Some(key) = block.branch.keys.iter().position(|key| word.is(key.name)) {
                return self.repeated_key(block, key, word, rest);
            }
            match block.branch.item(&word.text) {
                Some(Item::Leaf(leaf)) => return self.value(block, leaf, word, rest),
                Some(Item::Branch(branch)) => {
                    let Some((keys, rest)) = rest.split_at_checked(branch.keys.len()) else {
                        self.missing_keys(block, branch, word, rest.len());
                        return self.skip_below(line);
                    };
                    block = self.enter(block, branch, keys, word.at);
                    words = rest;
                    last = word;
                }
                None => {
                    self.unknown(block, word);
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
            self.put(block, suffix.leaf, token.word(suffix.value), token);
            return block;
        }
        let keys: Vec<_> = branch
            .keys
            .iter()
            .zip(keys)
            .map(|(leaf, key)| self.standard(leaf, key))
            .collect();
        parent.enter(branch, &keys, at)
    }

    /// `name lan` inside `tenant lan`: allowed, since that is how it is shown, but it must agree.
    fn repeated_key(&mut self, block: &Block, key: usize, word: &Token<'_>, rest: &[Token<'t>]) {
        let Some(value) = self.single(&block.path, word, rest) else {
            return;
        };
        let typed = block
            .branch
            .keys
            .get(key)
            .map(|leaf| self.standard(leaf, value));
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

    fn value(
        &mut self,
        block: &mut Block,
        leaf: &'static Leaf,
        word: &Token<'_>,
        rest: &[Token<'t>],
    ) {
        match rest {
            [token] => {
                let value = self.standard(leaf, token);
                self.put(block, leaf, value, token);
            }
            [number, unit] if let Some(value) = leaf.quantity(&number.text, &unit.text) => {
                self.is_respelled = true;
                self.put(block, leaf, number.word(value), number);
            }
            _ => {
                // What follows a secret may be the rest of it.
                let hidden: Vec<_> = rest.iter().take(2).map(|it| masked(leaf, it)).collect();
                self.single(&block.path, word, &hidden);
            }
        }
    }

    fn put(&mut self, block: &mut Block, leaf: &'static Leaf, value: Word, typed: &Token<'_>) {
        if let Put::Taken(first) = block.put(leaf, value) {
            let place = first.at.map_or(String::new(), |at| format!(" at {at}"));
            self.report(
                &masked(leaf, typed),
                &join(&block.path, leaf.name),
                format!(
                    "it is already {}{place}, and takes one value",
                    excerpt(shown(leaf, &first.text))
                ),
                "keep one of the two lines".to_owned(),
            );
        }
    }

    /// The one value that must follow `word`.
    fn single<'w>(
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
                    path: display(&join(path, &word.text)),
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

    fn missing_keys(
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
            path: display(&path_of(&block.path, branch, &[])),
            value: None,
            reason: format!("its {missing} is missing"),
            next_step: format!("type {} <{}>", branch.name, keys.join("> <")),
        });
    }

    fn unknown(&mut self, block: &Block, word: &Token<'_>) {
        self.findings.error_with(|| Problem {
            severity: Severity::Error,
            at: word.at,
            path: display(&block.path),
            value: Some(excerpt(&word.text).into_owned()),
            reason: "unknown keyword".to_owned(),
            next_step: instead_of(word, block),
        });
    }

    /// Passes over what is indented deeper than a line that made no sense, and over its exit: one
    /// wrong word is one problem, not one for each line below it.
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
            path: display(path),
            value: Some(excerpt(&word.text).into_owned()),
            reason,
            next_step,
        });
    }
}

fn begins_at_the_top(line: &Line<'_>) -> bool {
    line.words
        .first()
        .is_some_and(|it| it.is("config") || it.is("configure"))
}

fn masked(leaf: &Leaf, token: &Token<'_>) -> Token<'static> {
    Token {
        text: shown(leaf, &token.text).to_owned().into(),
        at: token.at,
    }
}

/// What to type instead of a word that is not known in `block`.
fn instead_of(word: &Token<'_>, block: &Block) -> String {
    if let Some(near) = nearest(&word.text, block.branch.words()) {
        return format!("did you mean {near}?");
    }
    if let Some(home) = home_of(&word.text) {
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

/// The top has no path of its own, and still a name.
fn display(path: &str) -> String {
    if path.is_empty() {
        CONFIG.name.to_owned()
    } else {
        path.to_owned()
    }
}

/// The only branch that knows `word`, when there is just one.
fn home_of(word: &str) -> Option<&'static str> {
    HOMES.get(word)?.as_deref()
}

/// Where each word of the schema is at home; `None` when in several branches.
static HOMES: LazyLock<HashMap<&str, Option<String>>> = LazyLock::new(|| {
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
