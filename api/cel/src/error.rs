//! Errors of compilation and evaluation, worded as cel-go's.

/// A fault at a byte offset of the source.
#[derive(Debug)]
pub(crate) struct Issue {
    at: usize,
    message: String,
}

impl Issue {
    pub(crate) fn new(at: usize, message: impl Into<String>) -> Self {
        Self { at, message: message.into() }
    }

    /// The message with its position, and the line with a caret under it.
    pub(crate) fn located(self, source: &str) -> CompileError {
        /// Longer lines are not quoted, as in cel-go.
        const QUOTED_BYTES_MAX: usize = 16_384;
        let before = &source[..self.at];
        let start = before.rfind('\n').map_or(0, |index| index + 1);
        let (row, column) = (before.matches('\n').count() + 1, before[start..].chars().count());
        let line = source[start..].lines().next().filter(|line| line.len() <= QUOTED_BYTES_MAX);
        let quoted = line.map(|line| format!("\n | {line}\n | {}^", ".".repeat(column))).unwrap_or_default();
        CompileError::Source(format!("ERROR: <input>:{row}:{}: {}{quoted}", column + 1, self.message))
    }
}

/// Why source is no program.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// The parser or the type checker refuses it.
    #[error("compilation failed: {0}")]
    Source(String),
    /// A function refuses a constant.
    #[error("program instantiation failed: {0}")]
    Instantiation(String),
    /// Its result is of a type that its field does not take.
    #[error("{0}")]
    ResultType(String),
}

impl CompileError {
    /// The message without its preamble.
    pub fn detail(&self) -> &str {
        let (Self::Source(detail) | Self::Instantiation(detail) | Self::ResultType(detail)) = self;
        detail
    }
}

/// Why a program has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvalError {
    /// An error of the language, such as a missing key. Logical operators may absorb it.
    #[error("{0}")]
    Failed(String),
    /// This run alone costs too much.
    #[error("operation cancelled: actual cost limit exceeded")]
    CostLimit,
    /// The runs that share a budget cost too much.
    #[error("validation failed due to running out of cost budget, no further validation rules will be run")]
    BudgetExhausted,
}

pub(crate) type Result<T, E = EvalError> = std::result::Result<T, E>;

pub(crate) fn failed(message: impl Into<String>) -> EvalError {
    EvalError::Failed(message.into())
}

pub(crate) fn no_overload() -> EvalError {
    failed("no such overload")
}
