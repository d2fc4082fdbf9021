//! Counts the requests to the store of tiered storage.

use super::Count;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Request {
    Put,
    Get,
    List,
    Delete,
    /// A read of the object that marks the cluster's store.
    Verify,
    /// A put and a get of the same object. It also fails if the bytes differ.
    Upload,
}

impl Request {
    /// With their labels.
    pub const ALL: [(Request, &str); 6] = [
        (Request::Put, "put"),
        (Request::Get, "get"),
        (Request::List, "list"),
        (Request::Delete, "delete"),
        (Request::Verify, "verify"),
        (Request::Upload, "upload"),
    ];
}

#[derive(Debug, Default)]
pub struct RequestCounts {
    pub sent: Count,
    pub failed: Count,
}

#[derive(Debug, Default)]
pub struct TierStats([RequestCounts; Request::ALL.len()]);

impl TierStats {
    pub fn of(&self, kind: Request) -> &RequestCounts {
        &self.0[kind as usize]
    }
}
