//! Why a sign-on fails.

/// Texts contain no codes and no tokens.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignOnError {
    #[error("cannot sign on: this cluster has no provider {0:?} for people")]
    UnknownProvider(String),
    #[error("cannot sign on: provider {provider:?} is not available: {reason}")]
    Unavailable { provider: String, reason: String },
    /// The response does not belong to the flow, or the flow is too old.
    #[error("cannot sign on: {0}")]
    Flow(String),
    #[error("cannot sign on: provider {provider:?} refused {reason}")]
    Refused { provider: String, reason: String },
    #[error("cannot sign on: the ID token {0}")]
    IdToken(String),
}

impl SignOnError {
    /// Returns what the user can do.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::UnknownProvider(_) => {
                "an operator adds providers in [sign_on] of the configuration"
            }
            Self::Unavailable { .. } => "try again later; existing tokens still work",
            Self::Flow(_) | Self::Refused { .. } => "start the sign-on again",
            Self::IdToken(_) => {
                "get a new ID token, with the issuer and the audience from [sign_on] of the configuration"
            }
        }
    }
}

/// Returns an error with all its causes.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", with_causes(cause)),
        None => error.to_string(),
    }
}

/// Returns the start of a text from outside, without control characters, for messages and logs.
pub(crate) fn excerpt(text: &str) -> String {
    const MAX_CHARS: usize = 256;
    let printable = text.chars().filter(|sign| !sign.is_control());
    printable.take(MAX_CHARS).collect()
}
