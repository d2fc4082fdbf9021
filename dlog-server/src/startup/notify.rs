//! Reports readiness with a line on standard error and, if requested, a datagram to the service
//! manager.

use dlog_format::out;
use std::os::unix::net::UnixDatagram;

/// Reports that the node accepts writes.
pub fn ready() {
    out::note("ready");
    // systemd's protocol: NOTIFY_SOCKET has the socket's path. Abstract sockets, which begin with
    // "@", aren't supported; services get a path.
    if let Some(path) = std::env::var_os("NOTIFY_SOCKET").filter(|path| !path.is_empty())
        && let Ok(socket) = UnixDatagram::unbound()
        && let Err(error) = socket.send_to(b"READY=1", &path)
    {
        tracing::warn!(%error, "can't notify the service manager");
    }
}
