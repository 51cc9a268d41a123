//! Reads TOML key by key, recording each missing, mistyped or unknown key with its position.
//!
//! A serde derive would stop at the first problem, and could not suggest the intended key.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::problem::{Position, Problem};
use crate::schema::InvalidValue;
use crate::text::{closest_match, excerpt};

/// The text of a `node.toml`, and the problems found in it.
pub(super) struct SourceFile<'a> {
    text: &'a str,
    problems: Vec<Problem>,
}

/// A parsed value with its key path and its position in the file.
#[derive(Clone, Debug)]
pub(super) struct Located<T> {
    pub(super) value: T,
    pub(super) path: String,
    pub(super) at: Position,
}

impl<T> Located<T> {
    pub(super) fn map<U>(self, to: impl FnOnce(T) -> U) -> Located<U> {
        Located {
            value: to(self.value),
            path: self.path,
            at: self.at,
        }
    }

    /// Gives `value` the same path and position.
    pub(super) fn with_value<U>(&self, value: U) -> Located<U> {
        let (path, at) = (self.path.clone(), self.at);
        Located { value, path, at }
    }
}

/// A TOML table, with the keys that have been looked up in it, so that the others can be reported as unknown.
pub(super) struct Table<'a> {
    entries: &'a DeTable<'a>,
    path: String,
    at: Position,
    known_keys: Vec<&'static str>,
}

impl<'a> SourceFile<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self {
            text,
            problems: Vec::new(),
        }
    }

    pub(super) fn report_syntax_error(&mut self, error: &toml::de::Error) {
        let at = error.span().map(|span| self.position(span.start));
        let mut lines = self.text.lines().zip(1_u32..);
        let line = at.and_then(|at| lines.find(|(_, number)| *number == at.line));
        let next_step = match line {
            Some((line, _)) if line.contains('\r') => "the lines end with CR only: use LF or CR LF",
            Some((line, _)) if line.contains('\u{a0}') => {
                "replace the no-break space in this line with a space"
            }
            Some(_) | None => "use TOML syntax: key = \"value\", [table], [[list]]",
        };
        // The parser's own message would blame the key or a quote.
        let unquoted = line.and_then(|(line, _)| line.split(['"', '\'', '#']).next());
        let reason = match unquoted {
            Some(text) if text.contains('\u{a0}') => "TOML does not allow a no-break space here",
            Some(_) | None => error.message(),
        };
        let fault = InvalidValue::new(reason, next_step);
        self.report(at, "node.toml", None, fault);
    }

    pub(super) fn report(
        &mut self,
        at: Option<Position>,
        path: &str,
        value: Option<String>,
        fault: InvalidValue,
    ) {
        self.problems.push(Problem {
            value: value.map(|value| excerpt(&value).into_owned()),
            ..Problem::error(at, path, fault.reason, fault.next_step)
        });
    }

    pub(super) fn report_value_error<T: ToString>(
        &mut self,
        given: &Located<T>,
        fault: InvalidValue,
    ) {
        let value = Some(given.value.to_string());
        self.report(Some(given.at), &given.path, value, fault);
    }

    pub(super) fn report_invalid_value<T: ToString>(
        &mut self,
        given: &Located<T>,
        reason: impl Into<String>,
        next_step: impl Into<String>,
    ) {
        self.report_value_error(given, InvalidValue::new(reason, next_step));
    }

    /// All reported problems, ordered by position.
    pub(super) fn into_problems(mut self) -> Vec<Problem> {
        self.problems.sort_by_key(|problem| problem.at);
        self.problems
    }

    pub(super) const fn has_no_problems(&self) -> bool {
        self.problems.is_empty()
    }

    fn position(&self, offset: usize) -> Position {
        let before = self.text.get(..offset).unwrap_or(self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        let narrow = |number| u32::try_from(number).unwrap_or(u32::MAX);
        Position {
            line: narrow(line),
            column: narrow(column),
        }
    }

    fn report_wrong_type(&mut self, path: &str, value: &Spanned<DeValue<'_>>, wanted: &str) {
        let at = self.position(value.span().start);
        let found = value.get_ref().type_str();
        let fault = InvalidValue::new(format!("it is of type {found}"), format!("write {wanted}"));
        self.report(Some(at), path, None, fault);
    }
}

impl<'a> Table<'a> {
    pub(super) const fn root(table: &'a DeTable<'a>) -> Self {
        Self {
            entries: table,
            path: String::new(),
            at: Position { line: 1, column: 1 },
            known_keys: Vec::new(),
        }
    }

    pub(super) fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() {
            excerpt(key).into_owned()
        } else {
            format!("{}.{}", self.path, excerpt(key))
        }
    }

    /// Whether the table has `key`, whether or not its value is valid.
    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn position_of(&self, file: &SourceFile<'_>, key: &str) -> Option<Position> {
        let value = self.entries.get(key)?;
        Some(file.position(value.span().start))
    }

    /// Reports a required `key` as missing. If it is present, its value was invalid, which has been reported already.
    pub(super) fn report_if_missing(&self, file: &mut SourceFile<'_>, key: &str, next_step: &str) {
        if self.has(key) {
            return;
        }
        let fault = InvalidValue::new("it is required and missing", next_step);
        file.report(Some(self.at), &self.path_of(key), None, fault);
    }

    fn lookup(&mut self, key: &'static str) -> Option<&'a Spanned<DeValue<'a>>> {
        self.known_keys.push(key);
        self.entries.get(key)
    }

    pub(super) fn read_string(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Option<Located<&'a str>> {
        let value = self.lookup(key)?;
        let path = self.path_of(key);
        expect_string(file, value, path)
    }

    pub(super) fn read_bool(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Option<Located<bool>> {
        let value = self.lookup(key)?;
        let path = self.path_of(key);
        let at = file.position(value.span().start);
        let Some(value) = value.get_ref().as_bool() else {
            file.report_wrong_type(&path, value, "true or false");
            return None;
        };
        Some(Located { value, path, at })
    }

    pub(super) fn read_u8(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Option<Located<u8>> {
        let value = self.lookup(key)?;
        let path = self.path_of(key);
        let at = file.position(value.span().start);
        let Some(integer) = value.get_ref().as_integer() else {
            file.report_wrong_type(&path, value, "a whole number");
            return None;
        };
        let digits = integer.as_str();
        let Ok(value) = u8::from_str_radix(digits, integer.radix()) else {
            let fault = InvalidValue::new("it is outside 1–255", "write a number from 1 to 255");
            file.report(Some(at), &path, Some(digits.to_owned()), fault);
            return None;
        };
        Some(Located { value, path, at })
    }

    pub(super) fn read_integer(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Option<Located<i64>> {
        let value = self.lookup(key)?;
        let path = self.path_of(key);
        let at = file.position(value.span().start);
        let integer = value.get_ref().as_integer();
        let value = integer.and_then(|it| i64::from_str_radix(it.as_str(), it.radix()).ok());
        let Some(value) = value else {
            let next_step = "write digits without quotes";
            let fault = InvalidValue::new("it is not a whole number", next_step);
            file.report(Some(at), &path, None, fault);
            return None;
        };
        Some(Located { value, path, at })
    }

    pub(super) fn read_strings(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Vec<Located<&'a str>> {
        let Some(value) = self.lookup(key) else {
            return Vec::new();
        };
        let path = self.path_of(key);
        let Some(array) = value.get_ref().as_array() else {
            file.report_wrong_type(&path, value, "a list such as [\"…\", \"…\"]");
            return Vec::new();
        };
        (1..)
            .zip(array.iter())
            .filter_map(|(number, item)| expect_string(file, item, format!("{path}[{number}]")))
            .collect()
    }

    pub(super) fn read_table(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
    ) -> Option<Self> {
        let value = self.lookup(key)?;
        let path = self.path_of(key);
        Self::from_value(file, value, path, &format!("a table: [{key}]"))
    }

    /// Reads `key` as an array of tables, and returns the values that `read` makes of the valid ones.
    pub(super) fn read_array_of_tables<T>(
        &mut self,
        file: &mut SourceFile<'_>,
        key: &'static str,
        read: fn(Table<'_>, &mut SourceFile<'_>) -> Option<T>,
    ) -> Vec<T> {
        let Some(value) = self.lookup(key) else {
            return Vec::new();
        };
        let path = self.path_of(key);
        let wanted = format!("a list of tables: [[{key}]]");
        let Some(array) = value.get_ref().as_array() else {
            file.report_wrong_type(&path, value, &wanted);
            return Vec::new();
        };
        let mut tables = Vec::new();
        for (number, item) in (1..).zip(array.iter()) {
            let path = format!("{path}[{number}]");
            tables.extend(Self::from_value(file, item, path, &wanted));
        }
        tables.into_iter().filter_map(|it| read(it, file)).collect()
    }

    fn from_value(
        file: &mut SourceFile<'_>,
        value: &'a Spanned<DeValue<'a>>,
        path: String,
        wanted: &str,
    ) -> Option<Self> {
        let Some(table) = value.get_ref().as_table() else {
            file.report_wrong_type(&path, value, wanted);
            return None;
        };
        Some(Self {
            entries: table,
            at: file.position(value.span().start),
            path,
            known_keys: Vec::new(),
        })
    }

    pub(super) fn report_unknown_keys(&self, file: &mut SourceFile<'_>) {
        for (key, _) in self.entries {
            let name = key.get_ref().as_ref();
            if self.known_keys.contains(&name) {
                continue;
            }
            let next_step = match closest_match(name, self.known_keys.iter().copied()) {
                Some(near) => format!("did you mean {near}?"),
                None => format!("known here: {}", self.known_keys.join(", ")),
            };
            let at = file.position(key.span().start);
            let fault = InvalidValue::new("there is no such key here", next_step);
            file.report(Some(at), &self.path_of(name), None, fault);
        }
    }

    /// Attaches the table's own path and position to `value`, for reporting problems with the whole table.
    pub(super) fn at_table_position<T>(&self, value: T) -> Located<T> {
        let (path, at) = (self.path.clone(), self.at);
        Located { value, path, at }
    }
}

fn expect_string<'a>(
    file: &mut SourceFile<'_>,
    value: &'a Spanned<DeValue<'a>>,
    path: String,
) -> Option<Located<&'a str>> {
    let at = file.position(value.span().start);
    let Some(value) = value.get_ref().as_str() else {
        file.report_wrong_type(&path, value, "text in quotes");
        return None;
    };
    Some(Located { value, path, at })
}
