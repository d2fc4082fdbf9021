//! The command of tiered storage.

/// Chooses the object store by the id that marks it. It is refused once a topic is or was tiered,
/// because records may then be in the store. Level 4.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SetTierStore {
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
}

impl SetTierStore {
    pub fn new(id: u128) -> SetTierStore {
        SetTierStore { id_high: (id >> 64) as u64, id_low: id as u64 }
    }

    pub fn id(&self) -> u128 {
        (u128::from(self.id_high) << 64) | u128::from(self.id_low)
    }
}
