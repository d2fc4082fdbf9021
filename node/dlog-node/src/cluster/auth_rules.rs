//! Updates the node's rules for logins and permissions when the catalogue or the folder of
//! `--certs` changes.

use crate::state::context::NodeContext;
use std::sync::Arc;
use std::time::Duration;

/// How often the folder is read. Watching its files would miss a renewal on Kubernetes, which
/// replaces a symbolic link to the folder.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub async fn follow_catalogue(context: Arc<NodeContext>) {
    let mut catalogues = context.catalogue.clone();
    loop {
        let catalogue = Arc::clone(&catalogues.borrow_and_update());
        context.auth.take_catalogue(&catalogue, &context.identity);
        if catalogues.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until the node stops. The old certificates stay as long as the new ones can't be used.
pub async fn follow_folder(context: Arc<NodeContext>) {
    while let Some(present) = context.auth.certificates() {
        tokio::time::sleep(READ_INTERVAL).await;
        let name = context.config.name.clone();
        let Ok(renewed) = tokio::task::spawn_blocking(move || present.renewed(&name)).await else {
            return;
        };
        let problem = renewed.as_ref().err().map(|error| format!("{error:#}"));
        let before = context.auth.note_certificate_problem(problem.clone());
        match renewed {
            Ok(Some(renewed)) => {
                tracing::info!(
                    fingerprint = %renewed.chain.fingerprint(),
                    until = %renewed.until,
                    "loaded new certificates"
                );
                context.auth.take_certificates(renewed);
            }
            Err(_) if before.is_none() => {
                tracing::warn!(
                    error = problem,
                    "can't load the new certificates; keeping the old ones"
                )
            }
            Ok(None) | Err(_) => {}
        }
    }
}
