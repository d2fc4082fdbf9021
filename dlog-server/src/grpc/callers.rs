//! Finds who makes a call.

use dlog_node::auth::Caller;

/// Who makes a call. Both listeners add the caller to every call that they let in.
pub fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get::<Caller>().expect("the listener has asked the gate").clone()
}
