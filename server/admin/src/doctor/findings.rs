//! The findings of the checks: a line for each, and below a problem what to do.

use std::fmt;

#[derive(Default)]
pub struct Findings(Vec<Finding>);

struct Finding {
    topic: &'static str,
    text: String,
    /// `None` when all is well.
    advice: Option<String>,
}

impl Findings {
    pub fn problem(&mut self, topic: &'static str, text: impl Into<String>, advice: impl Into<String>) {
        self.0.push(Finding { topic, text: text.into(), advice: Some(advice.into()) });
    }

    /// Records that all is well with a topic, unless it has a problem.
    pub fn otherwise(&mut self, topic: &'static str, text: impl Into<String>) {
        if !self.0.iter().any(|it| it.topic == topic && it.advice.is_some()) {
            self.0.push(Finding { topic, text: text.into(), advice: None });
        }
    }

    pub fn problems(&self) -> usize {
        self.0.iter().filter(|it| it.advice.is_some()).count()
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Finding { topic, text, advice } in &self.0 {
            // Nodes word their own conditions, and must not steer the terminal.
            let text = text.replace(char::is_control, " ");
            match advice {
                None => writeln!(f, "ok       {topic:<13}{text}")?,
                Some(advice) => writeln!(f, "PROBLEM  {topic:<13}{text}\n{:22}To do: {advice}", "")?,
            }
        }
        Ok(())
    }
}
