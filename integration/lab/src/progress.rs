//! Progress output: an updating line on a terminal, plain lines otherwise.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use runtime::Clock;

/// Prints progress messages.
#[derive(Clone, Debug)]
pub struct Progress {
    clock: Clock,
    bar: Option<ProgressBar>,
}

impl Progress {
    /// Starts a progress display on standard error.
    pub fn new(clock: Clock) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new_spinner();
            // The template is a literal; a wrong one would show the default spinner.
            if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed:>3} {msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(100));
            bar
        });
        Self { clock, bar }
    }

    /// Prints a line for a new step, with the time since the start.
    pub fn print_step(&self, text: &str) {
        let elapsed = self.clock.now().saturating_since(types::Instant::START);
        self.print_line(&format!("{:5.1} s  {text}", elapsed.as_secs_f64()));
        self.set_spinner_message(text);
    }

    /// Shows the progress of the current step in the spinner. Does nothing without a terminal.
    pub fn set_spinner_message(&self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.set_message(text.to_owned());
        }
    }

    /// Prints a permanent line above the spinner.
    pub fn print_line(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| println!("{text}")),
            None => println!("{text}"),
        }
    }

    /// Removes the spinner line.
    pub fn clear_spinner(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
