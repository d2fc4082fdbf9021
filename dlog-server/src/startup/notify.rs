//! Tells the service manager whether the node is ready, and what it waits for.

use dlog_format::out;
use dlog_node::api::Readiness;
use std::os::unix::net::UnixDatagram;
use std::sync::Weak;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// For how long a node holds up the boot of its machine. Its peers may be off for much longer.
const BOOT_WAIT: Duration = Duration::from_secs(10);

/// Reports that the node accepts writes.
pub fn ready() {
    out::note("ready");
    send("READY=1");
}

/// Keeps the line of `systemctl status` up to date until the node stops.
pub async fn report_status(readiness: Weak<Readiness>) {
    if socket_path().is_none() {
        return;
    }
    // deploy/dlog.service sets it to what `systemctl is-system-running` says.
    let state = std::env::var("SYSTEM_STATE").unwrap_or_default();
    let is_booting = matches!(state.as_str(), "initializing" | "starting");
    let mut release_boot_at = is_booting.then(|| Instant::now() + BOOT_WAIT);
    let mut reported = String::new();
    while let Some(checked) = readiness.upgrade().map(|readiness| readiness.check()) {
        let status = match checked {
            Ok(()) => "STATUS=ready".to_owned(),
            Err(why) => format!("STATUS=not ready: {}", why.replace('\n', " ")),
        };
        if status != reported {
            send(&status);
            reported = status;
        }
        if release_boot_at.take_if(|at| *at <= Instant::now()).is_some() {
            send("READY=1");
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Abstract sockets, which begin with "@", aren't supported; services get a path.
fn socket_path() -> Option<std::ffi::OsString> {
    std::env::var_os("NOTIFY_SOCKET").filter(|path| !path.is_empty())
}

fn send(message: &str) {
    if let Some(path) = socket_path()
        && let Ok(socket) = UnixDatagram::unbound()
        && let Err(error) = socket.send_to(message.as_bytes(), &path)
    {
        tracing::warn!(%error, "can't notify the service manager");
    }
}
