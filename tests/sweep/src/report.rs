//! What a sweep has run and found.

use std::collections::BTreeMap;
use std::fmt;

/// Counts of cases, and findings.
#[derive(Debug, Default)]
pub struct Report {
    /// Cases that were run.
    pub cases: usize,
    /// Those that the API accepted.
    pub accepted: usize,
    /// The cases of each finding.
    findings: BTreeMap<String, Vec<String>>,
}

impl Report {
    pub(crate) fn add(&mut self, case: &str, is_accepted: bool, findings: Vec<String>) {
        self.cases += 1;
        self.accepted += usize::from(is_accepted);
        for finding in findings {
            self.findings.entry(finding).or_default().push(case.to_owned());
        }
    }

    pub(crate) fn join(mut self, other: Self) -> Self {
        self.cases += other.cases;
        self.accepted += other.accepted;
        for (finding, cases) in other.findings {
            self.findings.entry(finding).or_default().extend(cases);
        }
        self
    }

    /// Whether nothing was found.
    pub fn is_clean(&self) -> bool {
        self.findings.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} cases, {} accepted, {} findings",
            self.cases,
            self.accepted,
            self.findings.len()
        )?;
        for (finding, cases) in &self.findings {
            write!(out, "\n{finding}: {} cases", cases.len())?;
            cases.iter().take(3).try_for_each(|case| write!(out, "\n    {case:.300}"))?;
        }
        Ok(())
    }
}
