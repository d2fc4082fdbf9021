//! [`Outage`]: warns the reader of an event stream once that its node reaches no current one.

use super::response::warning_event;
use dlog_client::Client;

const WARNING: &str = "this node reaches no majority of the cluster, so this stream may be behind; \
                       it keeps trying, but another node may have more";

pub struct Outage {
    client: Client,
    has_warned: bool,
}

impl Outage {
    /// `client` is the one through which the stream reads.
    pub fn new(client: Client) -> Outage {
        Outage { client, has_warned: false }
    }

    /// The event of a warning, if an outage has begun since the last call.
    pub fn warning(&mut self) -> Option<String> {
        let had_warned = std::mem::replace(&mut self.has_warned, self.client.may_be_outdated());
        let is_new = self.has_warned && !had_warned;
        is_new.then(|| warning_event(&[WARNING.to_owned()]))
    }
}
