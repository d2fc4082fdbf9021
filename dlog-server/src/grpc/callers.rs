//! Gets the authenticated caller of a request.

use dlog_node::auth::Caller;

/// Both listeners add the caller to every call that they accept.
pub fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get::<Caller>().expect("the listener has authenticated the caller").clone()
}
