//! [`Error`]: why a statement has failed, in a form that each protocol can translate.

use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::parser::ParserError;
use dlog_client::ErrorCode;
use dlog_format::schemas::{Cause, RegistryError};
use dlog_format::show::problem;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: Kind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Login,
    Permission,
    UnknownTopic,
    UnknownColumn,
    Syntax,
    /// The statement would write, or names a file.
    Write,
    /// A value doesn't fit its type.
    Misfit,
    /// Any other fault in the data, such as a division by zero.
    Data,
    Unsupported,
    /// The client has broken the rules of its protocol.
    Protocol,
    UnknownStatement,
    UnknownCursor,
    UnknownSavepoint,
    Memory,
    Timeout,
    Cancelled,
    /// The cluster can't answer now.
    Cluster,
    Internal,
}

impl Kind {
    pub fn error(self, message: impl ToString) -> Error {
        Error { kind: self, message: message.to_string() }
    }
}

impl Error {
    /// Adds what to try next.
    pub fn with_advice(self, advice: &str) -> Error {
        self.kind.error(format!("{self}\nnext: {advice}"))
    }
}

impl From<dlog_client::Error> for Error {
    fn from(error: dlog_client::Error) -> Error {
        let kind = match error.code() {
            ErrorCode::Unauthenticated => Kind::Login,
            ErrorCode::PermissionDenied => Kind::Permission,
            ErrorCode::UnknownTopic | ErrorCode::InvalidTopicName => Kind::UnknownTopic,
            _ => Kind::Cluster,
        };
        kind.error(problem::text(&error.into()).trim_start_matches("error: "))
    }
}

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Error {
        let kind = match error.cause {
            Cause::Outage => Kind::Cluster,
            Cause::Forbidden => Kind::Permission,
            Cause::MissingTopic | Cause::Other => Kind::Data,
        };
        kind.error(error)
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Error {
        let root = error.find_root();
        let kind = match root {
            DataFusionError::External(cause) => {
                return cause.downcast_ref().cloned().unwrap_or_else(|| Kind::Data.error(cause));
            }
            DataFusionError::SQL(cause, _) => return (**cause).clone().into(),
            DataFusionError::ResourcesExhausted(detail) => {
                let error =
                    Kind::Memory.error(format!("the statement needs too much memory: {detail}"));
                return error.with_advice(
                    "raise --memory, read fewer rows, or name a join's smaller table first",
                );
            }
            DataFusionError::SchemaError(cause, _)
                if matches!(**cause, SchemaError::FieldNotFound { .. }) =>
            {
                Kind::UnknownColumn
            }
            DataFusionError::ArrowError(cause, _) => kind_of(cause),
            DataFusionError::SchemaError(..) | DataFusionError::Plan(_) => Kind::Syntax,
            // What follows a brace is a dump of DataFusion's own structures.
            DataFusionError::NotImplemented(what) => {
                let what = what.split_once(" {").map_or(what.as_str(), |(start, _)| start);
                return Kind::Unsupported.error(format!("this is not supported: {what}"));
            }
            DataFusionError::Execution(_) => Kind::Data,
            _ => Kind::Internal,
        };
        kind.error(root.message())
    }
}

fn kind_of(error: &ArrowError) -> Kind {
    if matches!(error, ArrowError::CastError(_) | ArrowError::ParseError(_)) {
        Kind::Misfit
    } else {
        Kind::Data
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Error {
        kind_of(&error).error(error)
    }
}

impl From<ParserError> for Error {
    fn from(error: ParserError) -> Error {
        Kind::Syntax.error(error.to_string().replace("sql parser error", "syntax error"))
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Error {
        Kind::Internal.error(error)
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Kind::Internal.error(error)
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> DataFusionError {
        DataFusionError::External(Box::new(error))
    }
}
