//! Asks for the values that the options of `tandem setup` leave out.

use std::io::{BufRead, Read as _, Write};

use crate::failure::Failure;

const MAX_PROMPT_ATTEMPTS: usize = 5;
const MAX_ANSWER_BYTES: u64 = 1_024;

/// The name of a `tandem setup` option, and the prompt for its value.
pub(super) type OptionPrompt = (&'static str, &'static str);

pub(super) struct Prompter<'a> {
    pub(super) input: &'a mut dyn BufRead,
    pub(super) output: &'a mut dyn Write,
    pub(super) asks_optional: bool,
    /// Whether the input is a terminal, which would echo a password.
    pub(super) is_terminal: bool,
}

impl Prompter<'_> {
    pub(super) fn get_or_ask<T>(
        &mut self,
        given: Option<T>,
        (option, question): OptionPrompt,
        default: Option<&str>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        if let Some(value) = given.or_else(|| parse(default.filter(|_| !self.asks_optional)?).ok())
        {
            return Ok(value);
        }
        let hint = default.map_or_default(|it| format!(" [{it}]"));
        for _ in 0..MAX_PROMPT_ATTEMPTS {
            write!(self.output, "{question}{hint}: ")?;
            self.output.flush()?;
            let mut line = Vec::new();
            let mut input = (&mut self.input).take(MAX_ANSWER_BYTES);
            if input.read_until(b'\n', &mut line)? == 0 {
                writeln!(self.output)?;
                if default.is_none() {
                    break;
                }
            }
            let line = String::from_utf8_lossy(&line);
            let answer = line.trim();
            match parse(default.filter(|_| answer.is_empty()).unwrap_or(answer)) {
                Ok(value) => return Ok(value),
                Err(reason) => writeln!(self.output, "{reason}")?,
            }
        }
        let why = format!("no valid answer, and nothing was written; pass --{option}");
        Err(Failure::command(why))
    }

    /// Like [`Self::get_or_ask`], for a value whose default is the answer `none`.
    pub(super) fn get_or_ask_optional<T>(
        &mut self,
        given: Option<T>,
        prompt: OptionPrompt,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        let parse = |text: &str| (text != "none").then(|| parse(text)).transpose();
        self.get_or_ask(given.map(Some), prompt, Some("none"), parse)
    }

    /// Reads one line without echo, and keeps its white space.
    pub(super) fn ask_secret(&mut self, question: &str) -> Result<String, Failure> {
        if self.is_terminal {
            return crate::shell::ask_password(&format!("{question}: ")).map_err(Failure::command);
        }
        writeln!(self.output, "{question}:")?;
        let mut line = String::new();
        let read = (&mut self.input)
            .take(MAX_ANSWER_BYTES)
            .read_line(&mut line);
        read.map_err(|error| Failure::command(format!("cannot read the {question}: {error}")))?;
        Ok(line)
    }
}
