//! Confirmation of destructive commands. A person at a terminal is asked, and a script needs
//! `--yes`.

use std::io::{IsTerminal, Write, stderr, stdin};

use anyhow::{Result, ensure};

/// The flag of a command that asks.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// Do not ask for confirmation. Required without a terminal.
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Whether the user has agreed in advance.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Says what will be lost, and waits for the answer.
    ///
    /// # Errors
    /// When the user does not agree, or cannot be asked.
    pub fn require(self, loss: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        let loss = loss.replace(|character: char| character.is_control() && character != '\n', "?");
        ensure!(
            stdin().is_terminal() && stderr().is_terminal(),
            "{loss}\nNothing was changed. Give --yes to go on."
        );

        write!(stderr(), "{loss}\nContinue? [y/N] ")?;
        let mut answer = String::new();
        stdin().read_line(&mut answer)?;
        ensure!(
            matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"),
            "not confirmed, so nothing was changed"
        );
        Ok(())
    }
}
