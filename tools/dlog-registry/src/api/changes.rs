//! The calls that change the registry.

use super::reads::version_json;
use super::request::{self, Call};
use crate::error::Result;
use crate::{deletion, settings};
use serde_json::{Value, json};

pub async fn register(call: &Call<'_>, subject: &str) -> Result<Value> {
    let added = call
        .registry
        .register(call.client, &call.subject(subject), call.schema()?, call.options()?)
        .await?;
    version_json(call, &call.registry.topic().known(), &added.version).await
}

pub async fn delete_subject(call: &Call<'_>, subject: &str) -> Result<Value> {
    let subject = call.subject(subject);
    let is_permanent = call.switch("permanent");
    call.registry
        .change(call.client, |state| deletion::of_subject(state, &subject, is_permanent))
        .await
        .map(Value::from)
}

pub async fn delete_version(call: &Call<'_>, subject: &str, version: &str) -> Result<Value> {
    let subject = call.subject(subject);
    let number = request::version(version)?;
    let is_permanent = call.switch("permanent");
    let deleted = call
        .registry
        .change(call.client, |state| deletion::of_version(state, &subject, number, is_permanent));
    deleted.await.map(Value::from)
}

pub async fn set_config(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    let config = settings::checked_config(&call.object()?)?;
    call.registry
        .change(call.client, |state| {
            Ok((settings::set_config(state, scope.as_deref(), &config)?, ()))
        })
        .await?;
    Ok(config.into())
}

pub async fn delete_config(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    call.registry
        .change(call.client, |state| settings::delete_config(state, scope.as_deref()))
        .await
        .map(Value::from)
}

pub async fn set_mode(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    let mode = settings::checked_mode(&call.object()?)?;
    let is_forced = call.switch("force");
    let set = |state: &_| Ok((settings::set_mode(state, scope.as_deref(), &mode, is_forced)?, ()));
    call.registry.change(call.client, set).await?;
    Ok(json!({"mode": mode}))
}

pub async fn delete_mode(call: &Call<'_>) -> Result<Value> {
    let scope = call.scope();
    let mode = call
        .registry
        .change(call.client, |state| settings::delete_mode(state, scope.as_deref()))
        .await?;
    Ok(json!({"mode": mode}))
}
