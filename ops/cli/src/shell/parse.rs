//! Matches shell words against the command table. A word that names an option becomes that option: `show
//! sessions rows 5` is `show sessions --rows 5`.

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, Command};
use config::edit::PathError;
use types::stat::MetricFamily;

/// A shell line, parsed as far as it matches the command table.
pub(super) struct ParsedLine<'a> {
    /// The innermost subcommand that the words name.
    pub(super) command: &'a Command,
    /// The option that still needs its value.
    pub(super) option_awaiting_value: Option<&'a Arg>,
    /// The positional arguments parsed so far.
    pub(super) positional_values: Vec<String>,
    /// The argument to pass to clap for each word.
    pub(super) clap_arguments: Vec<String>,
}

/// Prefixes `--` to each of `words` that names an option of its command in `table`, as the shell does.
pub fn add_option_dashes(table: &Command, words: &[String]) -> Vec<String> {
    ParsedLine::parse(table, words).clap_arguments
}

impl<'a> ParsedLine<'a> {
    pub(super) fn parse(table: &'a Command, words: &[String]) -> Self {
        let mut it = Self {
            command: table,
            option_awaiting_value: None,
            positional_values: Vec::new(),
            clap_arguments: Vec::new(),
        };
        for typed in words {
            let word = &it.lowercase_keyword(typed).unwrap_or_else(|| typed.clone());
            let mut argument = word.clone();
            let option = it.find_option(word);
            let inner = it.find_subcommand(word);
            if it.option_awaiting_value.take().is_some() {
                // An option's value is passed on as typed.
            } else if let Some(option) = option.filter(|_| {
                !it.is_positional_not_option(word)
                    && inner.is_none_or(|inner| inner.get_name() != word)
            }) {
                argument = format!("--{}", word.trim_start_matches("--"));
                it.option_awaiting_value = option.get_action().takes_values().then_some(option);
            } else if let Some(inner) = inner {
                (it.command, argument) = (inner, inner.get_name().to_owned());
            } else {
                it.positional_values.push(word.clone());
            }
            it.clap_arguments.push(argument);
        }
        it
    }

    /// The option that `word` names, with or without dashes.
    fn find_option(&self, word: &str) -> Option<&'a Arg> {
        let name = Some(word.trim_start_matches("--"));
        let mut arguments = self.command.get_arguments();
        arguments.find(|it| it.get_long() == name)
    }

    fn next_positional(&self) -> Option<&'a Arg> {
        self.command
            .get_positionals()
            .nth(self.positional_values.len())
    }

    /// The next positional argument, or else the last one if it takes several values.
    fn next_or_repeated_positional(&self) -> Option<&'a Arg> {
        let last = self.command.get_positionals().last();
        let repeated = last.filter(|it| matches!(it.get_action(), ArgAction::Append));
        self.next_positional().or(repeated)
    }

    /// Returns `word` in lower case if it is a keyword at this position. Where a name is allowed, the word keeps its
    /// case.
    fn lowercase_keyword(&self, word: &str) -> Option<String> {
        let lower = Some(word.to_ascii_lowercase()).filter(|it| it != word)?;
        let next = self
            .option_awaiting_value
            .or(self.next_or_repeated_positional());
        let choices = next.map(Arg::get_possible_values);
        let is_choice = choices.iter().flatten().any(|it| it.get_name() == lower);
        let may_be_name =
            self.option_awaiting_value.is_some() || choices.is_some_and(|it| it.is_empty());
        let is_option = self.find_option(&lower).is_some();
        (is_choice || !may_be_name && (is_option || self.find_subcommand(&lower).is_some()))
            .then_some(lower)
    }

    /// The subcommand that `word` names or uniquely abbreviates. Names take precedence over aliases.
    fn find_subcommand(&self, word: &str) -> Option<&'a Command> {
        let all = || self.command.get_subcommands();
        let mut matches: Vec<_> = all()
            .filter(|it| it.get_name().starts_with(word) && it.get_name() != "help")
            .collect();
        if matches.is_empty() {
            let has_alias = |it: &&Command| it.get_visible_aliases().any(|it| it.starts_with(word));
            matches.extend(all().filter(has_alias));
        }
        let is_unique = matches.len() == 1 && !word.is_empty();
        let only = matches.pop().filter(|_| is_unique);
        let found = self.command.find_subcommand(word).or(only);
        found.filter(|_| self.positional_values.is_empty())
    }

    /// Whether `word` is the next positional argument although an option has the same name, such as `node`.
    fn is_positional_not_option(&self, word: &str) -> bool {
        if self.command.get_name() != "stats" {
            let values = self.next_positional().map(Arg::get_possible_values);
            return values.iter().flatten().any(|it| it.get_name() == word);
        }
        let so_far = self.positional_values.join("/");
        let tables = MetricFamily::ALL.map(MetricFamily::info);
        let is_family = |path: &str| tables.iter().any(|it| it.path == path);
        let last = self.positional_values.last().map_or("", String::as_str);
        // A metric path may end in the name of a label, as `ha link` does.
        let is_value = self.positional_values.len() > 1
            && !is_family(&so_far)
            && tables.iter().any(|it| it.label_names.contains(&last));
        is_value || is_family(&format!("{so_far}/{word}"))
    }

    /// Whether `word` is valid as the next operand: any word, unless the operand has a fixed list of values.
    fn accepts_as_next_positional(&self, word: &str) -> bool {
        let values = self
            .next_or_repeated_positional()
            .map(Arg::get_possible_values);
        values.is_some_and(|values| {
            values.is_empty() || values.iter().any(|value| value.get_name() == word)
        })
    }

    pub(super) fn is_option_given_or_unknown(&self, option: &str) -> bool {
        let is_known = self.find_option(option).is_some();
        !is_known
            || self
                .clap_arguments
                .iter()
                .any(|argument| argument == option)
    }

    /// Converts a clap `error` to the index of the offending word and a reason.
    pub(super) fn locate_error(
        &self,
        table: &Command,
        words: &[String],
        error: &clap::Error,
    ) -> PathError {
        let unknown = |parsed: &ParsedLine<'_>, index| {
            let known = parsed.completions();
            PathError::unknown_keyword(words, index, known.iter().map(|(word, _)| word.as_str()))
        };
        let unexpected = words.iter().enumerate().find_map(|(index, word)| {
            let [before, with] = [index, index + 1]
                .map(|end| ParsedLine::parse(table, words.get(..end).unwrap_or_default()));
            (with.positional_values.len() > before.positional_values.len()
                && !before.accepts_as_next_positional(word))
            .then(|| unknown(&before, index))
        });
        let is_missing = [
            ErrorKind::MissingSubcommand,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ]
        .contains(&error.kind());
        if let Some(misread) = unexpected.or_else(|| is_missing.then(|| unknown(self, words.len())))
        {
            return misread;
        }
        let kinds = [ContextKind::InvalidValue, ContextKind::InvalidArg];
        let blamed = kinds
            .into_iter()
            .find_map(|kind| Some(error.get(kind)?.to_string()));
        let is_blamed = |it: &String| Some(it) == blamed.as_ref();
        let position = self.clap_arguments.iter().rposition(is_blamed);
        let text = error.render().to_string();
        let paragraph = text.split("\n\n").next().unwrap_or_default();
        let reason = paragraph.trim_start_matches("error: ").split_whitespace();
        PathError {
            token_index: position.unwrap_or(words.len()),
            reason: reason.collect::<Vec<_>>().join(" ").replace("--", ""),
        }
    }

    /// The subcommands, values and options that may follow, each with its help text.
    pub(super) fn completions(&self) -> Vec<(String, String)> {
        let help =
            |text: Option<&clap::builder::StyledStr>| text.map_or_default(ToString::to_string);
        let values = |arg: &Arg| {
            let values = arg.get_possible_values().into_iter();
            let values = values.map(|it| {
                let text = help(it.get_help().or(arg.get_help()));
                (it.get_name().to_owned(), text)
            });
            let values: Vec<_> = values.collect();
            let name = arg
                .get_value_names()
                .and_then(<[_]>::first)
                .map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string);
            if values.is_empty() {
                vec![(format!("<{name}>"), help(arg.get_help()))]
            } else {
                values
            }
        };
        if let Some(option) = self.option_awaiting_value {
            return values(option);
        }
        let inner = self.command.get_subcommands();
        let inner = inner.filter(|_| self.positional_values.is_empty());
        let inner = inner.map(|it| (it.get_name().to_owned(), help(it.get_about())));
        let operand = self.next_positional().into_iter().flat_map(values);
        let option = |arg: &Arg| Some((arg.get_long()?.to_owned(), help(arg.get_help())));
        let options = self.command.get_arguments().filter_map(option);
        let shown =
            options.filter(|(name, _)| !["socket", "json", "help"].contains(&name.as_str()));
        inner.chain(operand).chain(shown).collect()
    }
}
