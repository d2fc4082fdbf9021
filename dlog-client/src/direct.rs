//! [`Direct`]: gRPC calls that this library has no method for, with a client's TLS and login.

use crate::client::Client;
use crate::error::Error;
use dlog_protocol::v1;
use tonic::Request;
use tonic::transport::Channel;

/// Direct access to individual nodes. The caller chooses the node and repeats failed calls.
#[derive(Clone, Copy, Debug)]
pub struct Direct<'a> {
    client: &'a Client,
}

impl Client {
    /// For dlog's own commands that copy whole batches. It isn't part of the stable interface.
    #[doc(hidden)]
    pub fn direct(&self) -> Direct<'_> {
        Direct { client: self }
    }
}

impl Direct<'_> {
    /// Opens a connection to a node's client address, for the caller alone.
    ///
    /// # Errors
    /// `unavailable`.
    pub async fn connect(self, address: &str) -> Result<Channel, Error> {
        self.client.connections().open_unshared(address, self.client.deadline()).await
    }

    /// A request with the cluster's id and the login's token. Send it only on a connection from
    /// [`Direct::connect`], which is encrypted if there is a token.
    pub fn request<T>(self, message: T) -> Request<T> {
        self.client.request(message)
    }

    /// Metadata from any node. The client caches it.
    ///
    /// # Errors
    /// `permission_denied`, `timeout`.
    pub async fn metadata(
        self,
        request: v1::MetadataRequest,
    ) -> Result<v1::MetadataResponse, Error> {
        self.client.metadata(request, self.client.deadline()).await
    }
}
