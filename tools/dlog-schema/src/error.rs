//! [`Error`]: why a schema, data or a line of JSON is refused.

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{pointer}{}{why}", if pointer.is_empty() { "" } else { ": " })]
pub struct Error {
    /// The JSON pointer of the field; empty for the whole.
    pub(crate) pointer: String,
    why: String,
}

impl Error {
    pub(crate) fn new(why: impl Into<String>) -> Error {
        Error { pointer: String::new(), why: why.into() }
    }

    pub(crate) fn cut_short() -> Error {
        Error::new("the data is cut short")
    }

    pub(crate) fn unknown_field(name: &str) -> Error {
        Error::new("the schema has no such field").within(name)
    }

    /// The same error, seen from the object or array that has this member.
    pub(crate) fn within(mut self, member: impl ToString) -> Error {
        let token = member.to_string().replace('~', "~0").replace('/', "~1");
        self.pointer.insert_str(0, &format!("/{token:.200}"));
        self
    }
}
