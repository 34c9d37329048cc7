//! Errors of commands, and the exit codes that scripts see.

use std::process::ExitCode;

use meson_protocol::api::ErrorDetail;
use reqwest::StatusCode;

#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// The run ended without success, or a verification found damage. Exit code 1.
    RunFailed(String),
    /// Exit code 2.
    Input(String),
    /// Mistakes in a workflow, already rendered with the lines that they are in. Exit code 2.
    Diagnostics(String),
    /// The cluster cannot be reached, did not answer in time, is overloaded, or lacks disk space. Exit code 3.
    Unreachable(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.reason())
    }
}

impl std::error::Error for Failure {}

impl Failure {
    pub(crate) fn input(message: impl Into<String>) -> Self {
        Self::Input(message.into())
    }

    pub(crate) fn unreachable(message: impl Into<String>) -> Self {
        Self::Unreachable(message.into())
    }

    /// Converts an error response of a coordinator.
    pub(crate) fn from_response(status: StatusCode, detail: ErrorDetail) -> Self {
        let mut message = detail.message;
        for problem in detail.problems {
            message.push_str("\n  - ");
            message.push_str(&problem);
        }
        if !detail.remedy.is_empty() {
            message.push_str("\nhelp: ");
            message.push_str(&detail.remedy);
        }
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            Self::Unreachable(message)
        } else {
            Self::Input(message)
        }
    }

    /// Adds a line to the message.
    pub(crate) fn and(mut self, line: &str) -> Self {
        let (Self::RunFailed(text)
        | Self::Input(text)
        | Self::Diagnostics(text)
        | Self::Unreachable(text)) = &mut self;
        text.push('\n');
        text.push_str(line);
        self
    }

    /// Returns the error, without a suggestion.
    pub(crate) fn reason(&self) -> &str {
        let (Self::RunFailed(text)
        | Self::Input(text)
        | Self::Diagnostics(text)
        | Self::Unreachable(text)) = self;
        text.split("\nhelp: ").next().unwrap_or_default()
    }

    /// Prints the error and returns its exit code.
    pub(crate) fn report(self) -> ExitCode {
        let (code, text) = match self {
            Self::RunFailed(text) => (1, text),
            Self::Input(text) => (2, format!("error: {text}")),
            Self::Diagnostics(text) => (2, text),
            Self::Unreachable(text) => (3, format!("error: {text}")),
        };
        eprintln!("{text}");
        ExitCode::from(code)
    }
}

/// Reads TOML. The error has the number of the line, but not its text, which may contain a secret.
pub(crate) fn from_toml<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|it| text.get(..it.start));
        let line = before.unwrap_or_default().matches('\n').count() + 1;
        format!("line {line}: {}", error.message())
    })
}
