//! The fields of objects: their declaration, and the reading of what people type into them.

use std::collections::HashSet;

use config::Entry;
use config::schema::{DESCRIPTION, Kind, Leaf};
use config::secrets::SECRET_MASK;

use crate::Site;

/// One field of a kind of object.
#[derive(Clone, Copy)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent properties of a declaration"
)]
pub struct Field {
    /// The field's name in commands and requests.
    pub name: &'static str,
    /// The field's name in forms and messages.
    pub label: &'static str,
    /// An explanation, which may be empty.
    pub help: &'static str,
    /// Whether a new object needs the field.
    pub is_required: bool,
    /// Whether a form shows the field only on request.
    pub is_rare: bool,
    /// Whether a table has a column for the field.
    pub is_listed: bool,
    /// When the field can be set.
    pub writable: Writable,
    /// Whether the field only directs a change, and is not part of the object afterwards.
    pub(crate) is_transient: bool,
    syntax: Syntax,
    count: Count,
    /// Whether the field is a leaf of the object's main entry.
    is_stored: bool,
    default: Option<fn(&Site<'_>) -> Vec<String>>,
    suggestions: Option<fn(&Site<'_>) -> Vec<String>>,
    /// Replaces another name of the same thing with the one that is listed.
    pub(crate) listed_name: fn(&Site<'_>, String) -> String,
}

/// When a field can be set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Writable {
    /// At any time.
    Always,
    /// Only when the object is added.
    New,
    /// Never: the field only informs.
    Never,
}

#[derive(Clone, Copy)]
enum Syntax {
    Leaf(&'static Leaf),
    Flag,
    Choice(&'static [&'static str]),
    Password,
    /// A function that returns the standard spelling, or what is wrong and what to type.
    Parsed(fn(&str) -> Result<String, String>),
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Count {
    One,
    List,
    /// A list that may be pasted from a file, with comments.
    Lines,
}

pub(crate) const DESCRIPTION_FIELD: Field =
    Field::stored("Description", &DESCRIPTION).rare().listed();
pub(crate) const NAME_FIELD: Field = Field::typed("name", "Name", &config::schema::authority::NAME)
    .required()
    .listed();

impl Field {
    const fn new(name: &'static str, label: &'static str, syntax: Syntax) -> Self {
        Self {
            name,
            label,
            help: "",
            is_required: false,
            is_rare: false,
            is_listed: false,
            writable: Writable::Always,
            is_transient: false,
            syntax,
            count: Count::One,
            is_stored: false,
            default: None,
            suggestions: None,
            listed_name: |_, it| it,
        }
    }

    /// A leaf of the object's main entry.
    pub(crate) const fn stored(label: &'static str, leaf: &'static Leaf) -> Self {
        Self {
            is_stored: true,
            ..Self::typed(leaf.name, label, leaf)
        }
    }

    /// A field that takes the values of `leaf`.
    pub(crate) const fn typed(
        name: &'static str,
        label: &'static str,
        leaf: &'static Leaf,
    ) -> Self {
        let count = if leaf.is_list() {
            Count::List
        } else {
            Count::One
        };
        Self {
            count,
            ..Self::new(name, label, Syntax::Leaf(leaf))
        }
    }

    pub(crate) const fn flag(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, Syntax::Flag)
    }

    pub(crate) const fn choice(
        name: &'static str,
        label: &'static str,
        words: &'static [&'static str],
    ) -> Self {
        Self::new(name, label, Syntax::Choice(words))
    }

    pub(crate) const fn password(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, Syntax::Password)
    }

    pub(crate) const fn parsed(
        name: &'static str,
        label: &'static str,
        parse: fn(&str) -> Result<String, String>,
    ) -> Self {
        Self::new(name, label, Syntax::Parsed(parse))
    }

    pub(crate) const fn shown(name: &'static str, label: &'static str) -> Self {
        Self {
            writable: Writable::Never,
            is_listed: true,
            ..Self::parsed(name, label, |it| Ok(it.to_owned()))
        }
    }

    pub(crate) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(crate) const fn required(self) -> Self {
        Self {
            is_required: true,
            ..self
        }
    }

    pub(crate) const fn rare(self) -> Self {
        Self {
            is_rare: true,
            ..self
        }
    }

    pub(crate) const fn listed(self) -> Self {
        Self {
            is_listed: true,
            ..self
        }
    }

    pub(crate) const fn only_when_new(self) -> Self {
        Self {
            writable: Writable::New,
            ..self
        }
    }

    pub(crate) const fn transient(self) -> Self {
        Self {
            is_transient: true,
            ..self
        }
    }

    pub(crate) const fn list(self) -> Self {
        Self {
            count: Count::List,
            ..self
        }
    }

    pub(crate) const fn lines(self) -> Self {
        Self {
            count: Count::Lines,
            ..self
        }
    }

    pub(crate) const fn default(self, values: fn(&Site<'_>) -> Vec<String>) -> Self {
        Self {
            default: Some(values),
            ..self
        }
    }

    pub(crate) const fn suggest(self, values: fn(&Site<'_>) -> Vec<String>) -> Self {
        Self {
            suggestions: Some(values),
            ..self
        }
    }

    pub(crate) const fn with_listed_name(
        self,
        listed_name: fn(&Site<'_>, String) -> String,
    ) -> Self {
        Self {
            listed_name,
            ..self
        }
    }

    pub(crate) const fn leaf(&self) -> Option<&'static Leaf> {
        if let Syntax::Leaf(leaf) = self.syntax {
            Some(leaf)
        } else {
            None
        }
    }

    pub(crate) fn stored_leaf(&self) -> Option<&'static Leaf> {
        self.leaf().filter(|_| self.is_stored)
    }

    /// Whether the value is `true` or `false`.
    pub fn is_flag(&self) -> bool {
        matches!(self.syntax, Syntax::Flag)
            || self.leaf().is_some_and(|it| matches!(it.kind, Kind::Flag))
    }

    /// Whether the field takes several values.
    pub fn is_list(&self) -> bool {
        self.count != Count::One
    }

    /// Whether the value is never shown.
    pub fn is_secret(&self) -> bool {
        matches!(self.syntax, Syntax::Password) || self.leaf().is_some_and(|it| it.kind.is_secret())
    }

    /// The kind of control that a form needs: text, list, lines, flag, choice or secret.
    pub fn control(&self) -> &'static str {
        match self.count {
            Count::List => "list",
            Count::Lines => "lines",
            Count::One if self.is_flag() => "flag",
            Count::One if self.is_secret() => "secret",
            Count::One if self.choices().is_empty() => "text",
            Count::One => "choice",
        }
    }

    /// All valid values, if the field has a fixed set of them.
    pub fn choices(&self) -> Vec<&'static str> {
        match self.syntax {
            Syntax::Choice(words) => words.to_vec(),
            Syntax::Leaf(Leaf {
                kind: Kind::Choice(words),
                ..
            }) => words(),
            Syntax::Leaf(_) | Syntax::Flag | Syntax::Password | Syntax::Parsed(_) => Vec::new(),
        }
    }

    /// What a new object on `site` gets without this field.
    pub fn default_values(&self, site: &Site<'_>) -> Vec<String> {
        let of_flag = || {
            self.leaf()
                .and_then(Leaf::default_value)
                .unwrap_or("false")
                .to_owned()
        };
        self.default.map_or_else(
            || self.is_flag().then(of_flag).into_iter().collect(),
            |it| it(site),
        )
    }

    /// The likely values on `site`.
    pub fn suggested_values(&self, site: &Site<'_>) -> Vec<String> {
        self.suggestions.map_or_default(|it| it(site))
    }

    /// The field's values, if it is a leaf of `entry`. Only a flag shows its default.
    pub(crate) fn read(&self, entry: &Entry) -> Vec<String> {
        match self.stored_leaf() {
            Some(leaf) if self.is_flag() => entry.value(leaf).into_iter().collect(),
            Some(leaf) => self.without_default(entry.values(leaf)),
            None => Vec::new(),
        }
    }

    fn without_default(&self, mut values: Vec<String>) -> Vec<String> {
        let default = self
            .stored_leaf()
            .and_then(Leaf::default_value)
            .filter(|_| !self.is_flag());
        values.retain(|it| Some(it.as_str()) != default);
        values
    }

    /// Reads `text` into values of standard spelling. An error names the field, and never has a secret.
    pub(crate) fn parse(&self, text: &str) -> Result<Vec<String>, String> {
        let mut values = Vec::new();
        if self.count == Count::One {
            let text = if self.is_secret() { text } else { text.trim() };
            values.extend(
                (!text.is_empty())
                    .then(|| self.parse_value(text, ""))
                    .transpose()?,
            );
            return Ok(self.without_default(values));
        }
        let text = config::text_file::decode(text);
        for (line, number) in text.lines().zip(1..) {
            let (line, place) = match self.count {
                Count::Lines => (
                    line.split(['#', ';']).next().unwrap_or_default(),
                    format!(", line {number}"),
                ),
                Count::One | Count::List => (line, String::new()),
            };
            // A range may have spaces around its dash.
            let line = line
                .split(['-', '–'])
                .map(str::trim)
                .collect::<Vec<_>>()
                .join("-");
            for word in line
                .split(|it: char| it == ',' || it.is_whitespace())
                .filter(|it| !it.is_empty())
            {
                values.push(self.parse_value(word, &place)?);
            }
        }
        // An empty list can mean anyone, so only an empty text clears one.
        if values.is_empty() && !text.trim().is_empty() {
            return Err(format!("{}: the text has no value", self.label));
        }
        let mut seen = HashSet::new();
        values.retain(|it| seen.insert(it.clone()));
        Ok(values)
    }

    fn parse_value(&self, text: &str, place: &str) -> Result<String, String> {
        let word = |words: &[&str]| {
            words
                .iter()
                .find(|it| it.eq_ignore_ascii_case(text))
                .map(|it| (*it).to_owned())
        };
        let parsed = match self.syntax {
            _ if self.is_secret() && text == SECRET_MASK => Ok(text.to_owned()),
            Syntax::Password => Ok(text.to_owned()),
            Syntax::Leaf(leaf) => parse_leaf(leaf, text),
            Syntax::Flag if word(&["true", "yes"]).is_some() => Ok("true".to_owned()),
            Syntax::Flag if word(&["false", "no"]).is_some() => Ok("false".to_owned()),
            Syntax::Flag => Err("type true or false".to_owned()),
            Syntax::Choice(words) => {
                word(words).ok_or_else(|| format!("type one of {}", words.join(", ")))
            }
            Syntax::Parsed(parse) => parse(text),
        };
        let is_hidden = self.is_secret() || text.contains("://");
        let shown = if is_hidden {
            String::new()
        } else {
            format!(" {:?}", text.chars().take(60).collect::<String>())
        };
        parsed.map_err(|why| format!("{}{shown}{place}: {why}", self.label))
    }
}

pub(crate) fn parse_leaf(leaf: &Leaf, text: &str) -> Result<String, String> {
    let value = leaf.standard_spelling(text);
    leaf.check(&value)
        .map_err(|it| format!("{}; {}", it.reason, it.next_step))?;
    Ok(value.into_owned())
}
