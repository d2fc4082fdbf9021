//! S3, Google Cloud Storage and Azure, through the crate `object_store`.

mod failure;
#[cfg(test)]
mod tests;
pub(crate) mod variables;

use crate::deadline::within;
use crate::location::{Bucket, Credentials};
use crate::store::Listing;
use bytes::Bytes;
use dlog_core::TimestampMs;
use dlog_core::object_store::{Listed, StoreError};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{DnsFuture, DnsResolver};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    ClientOptions, CredentialProvider, GetOptions, ObjectStoreExt, PutMode, RetryConfig,
};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use variables::Provider;

trait Client: object_store::ObjectStore + PaginatedListStore {}

impl<T: object_store::ObjectStore + PaginatedListStore> Client for T {}

/// Gets the token for the next request, or takes the one at hand.
type TokenCheck =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = object_store::Result<()>> + Send>> + Send + Sync>;

fn token_check<T: 'static>(provider: &Arc<dyn CredentialProvider<Credential = T>>) -> TokenCheck {
    let provider = Arc::clone(provider);
    Box::new(move || {
        let provider = Arc::clone(&provider);
        Box::pin(async move { provider.get_credential().await.map(drop) })
    })
}

pub(crate) struct Cloud {
    client: Box<dyn Client>,
    check_token: TokenCheck,
    bucket: Bucket,
}

impl Cloud {
    /// Makes no request.
    pub fn open(bucket: &Bucket) -> Result<Cloud, String> {
        let (client, check_token) = client(bucket).map_err(|error| {
            let cause = failure::cause(&error, &bucket.variables);
            let names: Vec<&str> = bucket.variables.all().map(|(name, _)| name).collect();
            let suspects = [&names[..], &["the system's CA certificates"]].concat().join(", ");
            format!("can't set up the store's client: {cause}; check {suspects}")
        })?;
        Ok(Cloud { client, check_token, bucket: bucket.clone() })
    }

    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.request(bytes.len() as u64, self.client.put(&self.path(key), bytes.into()))
            .await
            .map(drop)
    }

    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<bool, StoreError> {
        let path = self.path(key);
        let size = bytes.len() as u64;
        match within(size, self.client.put_opts(&path, bytes.into(), PutMode::Create.into()))
            .await?
        {
            Ok(_) => Ok(true),
            Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.explain(&error).await),
        }
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        match within(0, self.client.get_opts(&self.path(key), options)).await? {
            Ok(answer) => self.request(answer.range.end - answer.range.start, answer.bytes()).await,
            Err(error) if failure::is_behind_the_end(&error) => Ok(Bytes::new()),
            Err(error) => Err(self.explain(&error).await),
        }
    }

    pub async fn list(&self, folder: &str, after: &str) -> Result<Listing, StoreError> {
        let prefix =
            format!("{}{folder}{}", self.bucket.prefix, if folder.is_empty() { "" } else { "/" });
        let offset = (!after.is_empty()).then(|| format!("{prefix}{after}"));
        let mut options =
            PaginatedListOptions { offset, delimiter: Some("/".into()), ..Default::default() };
        // Some servers ignore the offset, and some tools create an object with the folder's own
        // name.
        let name = |path: &Path| {
            path.as_ref().strip_prefix(&prefix).filter(|name| *name > after).map(str::to_owned)
        };
        let mut listing = Listing::default();
        loop {
            let page =
                self.request(0, self.client.list_paginated(Some(&prefix), options.clone())).await?;
            listing.folders.extend(page.result.common_prefixes.iter().filter_map(name));
            listing.objects.extend(page.result.objects.iter().filter_map(|object| {
                let modified = TimestampMs(object.last_modified.timestamp_millis());
                Some(Listed { name: name(&object.location)?, bytes: object.size, modified })
            }));
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok(listing);
            }
        }
    }

    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.request(0, self.client.delete(&self.path(key))).await
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}{key}", self.bucket.prefix))
    }

    async fn request<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, StoreError> {
        match within(bytes, request).await? {
            Ok(answer) => Ok(answer),
            Err(error) => Err(self.explain(&error).await),
        }
    }

    /// The error of a token service has the same type as the store's, so the service is asked
    /// alone.
    async fn explain(&self, error: &object_store::Error) -> StoreError {
        match within(0, (self.check_token)()).await {
            Ok(Err(of_token)) => failure::without_token(&of_token, &self.bucket),
            _ => failure::explain(error, &self.bucket.variables),
        }
    }
}

/// Looks up the store's name as all others, so that a slow name server stops no request.
#[derive(Debug)]
struct Lookups;

impl DnsResolver for Lookups {
    fn resolve(&self, host: &str) -> DnsFuture {
        static TURN: AtomicUsize = AtomicUsize::new(0);
        let found = dlog_protocol::names::resolve_host(host.to_owned());
        Box::pin(async move {
            let mut addresses = found.await?;
            // Clouds have many servers behind a name, and the built-in resolver spreads the load
            // too.
            let first = TURN.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
            addresses.rotate_left(first);
            Ok(addresses)
        })
    }
}

fn client(bucket: &Bucket) -> object_store::Result<(Box<dyn Client>, TokenCheck)> {
    let is_plain = bucket.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"));
    let options = ClientOptions::new()
        .with_timeout_disabled()
        .with_dns_resolver(Arc::new(Lookups))
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain && bucket.credentials == Credentials::Env);
    // One quick retry hides a connection that the server has just closed. Callers back off from the
    // rest.
    let retry = RetryConfig {
        max_retries: 1,
        retry_timeout: Duration::from_secs(2),
        ..RetryConfig::default()
    };

    // The three builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:expr, $bucket_key:literal, $endpoint_key:literal) => {{
            let mut builder = $builder.with_client_options(options).with_retry(retry);
            let endpoint = bucket.endpoint.as_deref().map(|endpoint| ($endpoint_key, endpoint));
            for (key, value) in
                bucket.variables.all().chain([($bucket_key, bucket.name.as_str())]).chain(endpoint)
            {
                builder = builder.with_config(key.to_ascii_lowercase().parse()?, value);
            }
            let client = builder.build()?;
            let check = token_check(client.credentials());
            (Box::new(client), check)
        }};
    }
    Ok(match bucket.provider {
        // Not every S3-compatible server has the request that deletes many objects.
        Provider::Amazon => {
            build!(AmazonS3Builder::new().with_disable_bulk_delete(true), "bucket", "endpoint")
        }
        Provider::Google => build!(
            GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true),
            "bucket",
            "base_url"
        ),
        Provider::Azure => build!(MicrosoftAzureBuilder::new(), "container_name", "endpoint"),
    })
}
