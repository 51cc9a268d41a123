//! Parses text into a candidate and reports every error. After an invalid line, the parser skips the lines
//! indented below it and continues.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::lexer::{self, Line, Token};
use crate::candidate::{AddValueOutcome, Anchor, Block, Candidate, LocatedText, path_of};
use crate::findings::Findings;
use crate::problem::{Position, Problem};
use crate::removed;
use crate::schema::{Branch, CONFIG, Item, Leaf, walk};
use crate::secrets::mask_if_secret;
use crate::text::{closest_match, excerpt};
use crate::text_file::decode;

/// Reads a configuration. Values get their standard spelling; [`Candidate::validate`] checks them.
pub fn parse(text: &str) -> Result<Candidate, Vec<Problem>> {
    match parse_lenient(text) {
        (candidate, findings) if !findings.has_error() => Ok(candidate),
        (_, findings) => Err(findings.finish().into_listed()),
    }
}

/// Parses `text` leniently. Returns the valid part as a candidate, and all syntax errors.
pub(crate) fn parse_lenient(text: &str) -> (Candidate, Findings) {
    let text = decode(text);
    let mut parser = Parser {
        rest: lexer::tokenize_lines(&text).peekable(),
        findings: Findings::default(),
        removed_settings: Vec::new(),
    };
    let mut candidate = Candidate::default();
    if !text.trim_end().contains('\n') && text.trim().contains('\r') {
        let at = Some(Position { line: 1, column: 1 });
        parser.report_at(at, "", "its lines end with CR only", "use LF or CR LF");
    } else {
        parser.parse_top_level(&mut candidate.config);
        let last = lexer::final_comments(&text);
        candidate.config.add_comments(Anchor::End, &last, "");
    }
    candidate.removed_settings = parser.removed_settings;
    (candidate, parser.findings)
}

struct Parser<I: Iterator> {
    rest: core::iter::Peekable<I>,
    findings: Findings,
    removed_settings: Vec<Problem>,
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

    /// Parses the top level, where each line starts with `config`, or `configure` as in the shell.
    fn parse_top_level(&mut self, config: &mut Block) {
        let mut is_first = true;
        while let Some(mut line) = self.next_if(|_| true) {
            if core::mem::take(&mut is_first) {
                let header = core::mem::take(&mut line.comments_above);
                config.add_comments(Anchor::Open, &header, "");
            }
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            match first.text.to_ascii_lowercase().as_str() {
                "config" | "configure" => self.parse_line(config, &line, first, rest),
                "exit" => self.report(
                    first,
                    "",
                    "there is no open block to close",
                    "remove it, or look for an extra exit above",
                ),
                _ => {
                    let next_step = "begin with a line that says config";
                    self.report(first, "", "a configuration starts with config", next_step);
                    self.skip_indented_lines(&line);
                }
            }
        }
    }

    /// Parses the lines of an open block, up to its `exit`.
    fn parse_block(&mut self, block: &mut Block, opened_at: Option<Position>) {
        while let Some(line) = self.next_if(|_| true) {
            let Some((first, rest)) = line.words.split_first() else {
                continue;
            };
            if first.is_keyword("exit") {
                block.add_comments(Anchor::Exit, &line.comments_above, line.comment);
                if let Some(extra) = rest.first() {
                    let next_step = "put it on a line of its own";
                    self.report(extra, &block.path, "nothing can follow exit", next_step);
                }
                return;
            }
            self.parse_line(block, &line, first, &line.words);
        }
        let reason = "the file ends before its exit";
        let next_step = "add the missing exit; is the file complete?";
        self.report_at(opened_at, &block.path, reason, next_step);
    }

    /// Parses one line: descends from `block` along its keywords, to a value or to a block that stays open.
    ///
    /// The comments above a line belong to the first entry that it creates. Otherwise they belong to what it ends in,
    /// as its own comment does.
    fn parse_line(
        &mut self,
        mut block: &mut Block,
        line: &Line<'_>,
        last: &Token<'t>,
        mut words: &[Token<'t>],
    ) {
        let (mut opened_at, mut above) = (last.at, line.comments_above.as_slice());
        loop {
            let Some((word, rest)) = words.split_first() else {
                block.add_comments(Anchor::Open, above, line.comment);
                let is_entry = !block.path.is_empty() && starts_with_config_keyword(line);
                // Among lines that all start with `config`, `config authority tenant lan` is an empty entry and opens
                // no block.
                if is_entry && self.peek().is_none_or(starts_with_config_keyword) {
                    return;
                }
                return self.parse_block(block, opened_at);
            };
            let mut key_leaves = block.branch.keys.iter();
            if let Some(key) = key_leaves.position(|key| word.is_keyword(key.name)) {
                block.add_comments(Anchor::Open, above, line.comment);
                return self.check_leaf_matches_list_key(block, key, word, rest);
            }
            match block.branch.item(&word.text) {
                Some(Item::Leaf(leaf)) => {
                    let has_comments = !above.is_empty() || !line.comment.is_empty();
                    if let Some(value) = rest.first().filter(|_| has_comments) {
                        let anchor = Anchor::of_value(leaf, &leaf.standard_spelling(&value.text));
                        block.add_comments(anchor, above, line.comment);
                    }
                    return self.parse_value(block, leaf, word, rest);
                }
                Some(Item::Branch(branch)) => {
                    let Some((keys, rest)) = rest.split_at_checked(branch.keys.len()) else {
                        self.report_missing_keys(block, branch, word, rest.len());
                        return self.skip_indented_lines(line);
                    };
                    block = self.enter_block(block, branch, keys, word.at);
                    if !keys.is_empty() && block.at == word.at {
                        block.add_comments(Anchor::Open, core::mem::take(&mut above), "");
                    }
                    words = rest;
                    opened_at = word.at;
                }
                None if let Some(warning) = removed::warning(block, &word.text, word.at) => {
                    return self.removed_settings.push(warning);
                }
                None => {
                    self.report_unknown_keyword(block, word);
                    return self.skip_indented_lines(line);
                }
            }
        }
    }

    /// Enters a container or a list entry. A key such as `80-90` also sets a leaf.
    fn enter_block<'b>(
        &mut self,
        parent: &'b mut Block,
        branch: &'static Branch,
        keys: &[Token<'t>],
        at: Option<Position>,
    ) -> &'b mut Block {
        if let [token] = keys
            && let Some((key, suffix)) = branch.split_key_suffix(&token.text)
        {
            let block = parent.child_or_insert(branch, &[token.to_located_text(key)], at);
            self.set_leaf(
                block,
                suffix.leaf,
                token.to_located_text(suffix.value),
                token,
            );
            return block;
        }
        let keys = branch.keys.iter().zip(keys);
        let keys = keys.map(|(leaf, key)| standard_spelling(leaf, key));
        let keys: Vec<_> = keys.collect();
        parent.child_or_insert(branch, &keys, at)
    }

    /// Checks a key that is repeated as a leaf, such as `name lan` inside `tenant lan`. `show config` prints this form;
    /// the two values must match.
    fn check_leaf_matches_list_key(
        &mut self,
        block: &Block,
        key: usize,
        word: &Token<'_>,
        rest: &[Token<'t>],
    ) {
        let Some(value) = self.expect_single_value(&block.path, word, rest) else {
            return;
        };
        let leaf = block.branch.keys.get(key);
        let typed = leaf.map(|leaf| standard_spelling(leaf, value));
        if let Some(own) = block.key_values.get(key)
            && Some(own) != typed.as_ref()
        {
            let own = excerpt(&own.text);
            let reason = format!("it is not {own}, the {} of this block", word.text);
            let next_step = format!("type {own}, or leave the line out");
            let path = join_path(&block.path, &word.text);
            self.report(value, &path, &reason, &next_step);
        }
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
                let value = standard_spelling(leaf, token);
                self.set_leaf(block, leaf, value, token);
            }
            [number, unit]
                if let Some(value) = leaf.convert_to_own_unit(&number.text, &unit.text) =>
            {
                self.set_leaf(block, leaf, number.to_located_text(value), number);
            }
            _ => {
                // The tokens after a secret may be part of the secret, so mask them too.
                let masked = rest.iter().take(2).map(|it| mask_secret_token(leaf, it));
                self.expect_single_value(&block.path, word, &masked.collect::<Vec<_>>());
            }
        }
    }

    fn set_leaf(
        &mut self,
        block: &mut Block,
        leaf: &'static Leaf,
        value: LocatedText,
        typed: &Token<'_>,
    ) {
        if let AddValueOutcome::Conflict(first) = block.add_value(leaf, value) {
            let place = first.at.map_or(String::new(), |at| format!(" at {at}"));
            let first = excerpt(&mask_if_secret(leaf, &first.text)).into_owned();
            let reason = format!("it is already {first}{place}, and takes one value");
            let path = join_path(&block.path, leaf.name);
            let typed = mask_secret_token(leaf, typed);
            self.report(&typed, &path, &reason, "keep one of the two lines");
        }
    }

    /// Returns the single value after the keyword `word`. Reports an error if there is none or more than one.
    fn expect_single_value<'w>(
        &mut self,
        path: &str,
        word: &Token<'_>,
        rest: &'w [Token<'t>],
    ) -> Option<&'w Token<'t>> {
        match rest {
            [value] => Some(value),
            [] => {
                let path = join_path(path, &word.text);
                let next_step = "type its value on the same line";
                self.report_at(word.at, &path, "no value follows it", next_step);
                None
            }
            [_, extra, ..] => {
                self.report(
                    extra,
                    &join_path(path, &word.text),
                    "it takes one value on a line, and more follow",
                    "quote a value that has spaces; repeat the line for a list",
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
        let path = path_of(&block.path, branch, &[]);
        let reason = format!("its {missing} is missing");
        let next_step = format!("type {} <{}>", branch.name, keys.join("> <"));
        self.report_at(word.at, &path, &reason, &next_step);
    }

    fn report_unknown_keyword(&mut self, block: &Block, word: &Token<'_>) {
        self.findings.add_error_with(|| {
            let (path, next_step) = (display_path(&block.path), suggest_keyword(word, block));
            let problem = Problem::error(word.at, path, "unknown keyword", next_step);
            // The word may be a secret whose keyword is missing or joined to it.
            let may_be_secret = block.branch.leaves().any(|it| it.kind.is_secret())
                && !PARENT_PATH_BY_KEYWORD.contains_key(&*word.text)
                && closest_match(&word.text, block.branch.keywords()).is_none();
            if may_be_secret {
                problem
            } else {
                problem.with_value(&word.text)
            }
        });
    }

    /// Skips the lines indented below an invalid line, and its `exit`, so that one wrong keyword causes only one error.
    fn skip_indented_lines(&mut self, line: &Line<'_>) {
        let deeper = |next: &Line<'_>| next.indent > line.indent;
        if self.next_if(deeper).is_none() {
            return;
        }
        while self.next_if(deeper).is_some() {}
        let its_exit = |next: &Line<'_>| {
            let first = next.words.first();
            first.is_some_and(|word| word.is_keyword("exit")) && next.indent == line.indent
        };
        self.next_if(its_exit);
    }

    fn report(&mut self, word: &Token<'_>, path: &str, reason: &str, next_step: &str) {
        let problem = Problem::error(word.at, display_path(path), reason, next_step);
        self.findings.error(problem.with_value(&word.text));
    }

    fn report_at(&mut self, at: Option<Position>, path: &str, reason: &str, next_step: &str) {
        let problem = Problem::error(at, display_path(path), reason, next_step);
        self.findings.error(problem);
    }
}

fn standard_spelling(leaf: &Leaf, token: &Token<'_>) -> LocatedText {
    token.to_located_text(leaf.standard_spelling(&token.text))
}

fn starts_with_config_keyword(line: &Line<'_>) -> bool {
    line.words
        .first()
        .is_some_and(|it| it.is_keyword("config") || it.is_keyword("configure"))
}

fn mask_secret_token(leaf: &Leaf, token: &Token<'_>) -> Token<'static> {
    Token {
        text: mask_if_secret(leaf, &token.text).into_owned().into(),
        at: token.at,
    }
}

fn suggest_keyword(word: &Token<'_>, block: &Block) -> String {
    if let Some(near) = closest_match(&word.text, block.branch.keywords()) {
        return format!("did you mean {near}?");
    }
    if let Some(Some(home)) = PARENT_PATH_BY_KEYWORD.get(&*word.text) {
        return format!("it belongs in {home}; is an exit missing or too many?");
    }
    match block.branch.keywords().collect::<Vec<_>>().as_slice() {
        [] => "no keyword is allowed here".to_owned(),
        words => format!("known here: {}", words.join(", ")),
    }
}

fn join_path(path: &str, word: &str) -> String {
    if path.is_empty() {
        word.to_owned()
    } else {
        format!("{path} {word}")
    }
}

/// Formats a configuration path for messages. The empty path of the root is shown as `config`.
fn display_path(path: &str) -> &str {
    if path.is_empty() { CONFIG.name } else { path }
}

/// Maps each schema keyword to the path of its branch, or to `None` if it occurs in several branches.
static PARENT_PATH_BY_KEYWORD: LazyLock<HashMap<&str, Option<String>>> = LazyLock::new(|| {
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
