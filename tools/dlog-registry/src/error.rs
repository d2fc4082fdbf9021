//! [`Refusal`]: an error with the code that Confluent's clients know it by.

use dlog_client::{Error, ErrorCode};
use dlog_format::schemas::{Cause, RegistryError};
use serde_json::{Value, json};

pub type Result<T> = std::result::Result<T, Refusal>;

/// The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Code {
    BadRequest = 400,
    Unauthenticated = 40101,
    Forbidden = 40301,
    NoSuchPath = 404,
    NoSuchSubject = 40401,
    NoSuchVersion = 40402,
    NoSuchSchema = 40403,
    SubjectIsDeleted = 40404,
    SubjectIsNotDeleted = 40405,
    VersionIsDeleted = 40406,
    VersionIsNotDeleted = 40407,
    NoOwnConfig = 40408,
    NoOwnMode = 40409,
    WrongMethod = 405,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    Internal = 50001,
    /// Clients retry this, and may cache a 404.
    Unavailable = 50301,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: Code,
    /// Its last line may begin with `next:`.
    pub message: String,
    /// The cluster's own error, which says whether something may have been written.
    pub cause: Option<Box<Error>>,
}

impl Code {
    pub fn refusal(self, message: impl Into<String>) -> Refusal {
        Refusal { code: self, message: message.into(), cause: None }
    }

    pub(crate) fn refuse<T>(self, message: impl Into<String>) -> Result<T> {
        Err(self.refusal(message))
    }
}

/// The error for a feature of Confluent's registry that dlog lacks.
pub fn unsupported<T>(feature: &str) -> Result<T> {
    Code::NotPermitted.refuse(format!("dlog's registry doesn't support {feature}"))
}

impl Refusal {
    pub fn status(&self) -> u16 {
        let code = self.code as u32;
        (if code > 999 { code / 100 } else { code }) as u16
    }

    pub fn to_json(&self) -> Value {
        json!({"error_code": self.code as u32, "message": self.message.replace("\nnext:", ";")})
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let code = match error.code() {
            ErrorCode::Unauthenticated => Code::Unauthenticated,
            ErrorCode::PermissionDenied => Code::Forbidden,
            ErrorCode::BatchTooLarge => Code::TooLarge,
            ErrorCode::UnsafeRefused | ErrorCode::SingleNotAllowed | ErrorCode::InvalidArgument => {
                Code::NotPermitted
            }
            ErrorCode::CorruptData | ErrorCode::InvalidBatch | ErrorCode::Internal => {
                Code::Internal
            }
            _ => Code::Unavailable,
        };
        Refusal { code, message: error.to_string(), cause: Some(Box::new(error)) }
    }
}

impl From<RegistryError> for Refusal {
    fn from(RegistryError { cause, message }: RegistryError) -> Refusal {
        let code = match cause {
            Cause::Outage | Cause::MissingTopic => Code::Unavailable,
            Cause::Forbidden => Code::Forbidden,
            Cause::Other => Code::Internal,
        };
        code.refusal(message)
    }
}
