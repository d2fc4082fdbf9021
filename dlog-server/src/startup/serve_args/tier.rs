//! The flags of tiered storage, which `dlog serve` and `dlog dev` share.

use super::parsed;
use dlog_format::units;
use dlog_node_runtime::base::config::TierConfig;
use dlog_store::{Credentials, Location};

#[derive(clap::Args, Debug, Default, Clone)]
pub struct TierArgs {
    /// Store for the old records of tiered topics: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX,
    /// az://CONTAINER/PREFIX or file:///DIR. Set the same on every node
    #[arg(long, env = "DLOG_TIER", hide_env_values = true, value_name = "URL")]
    tier: Option<String>,
    /// Address of an S3-compatible server or of an emulator [default: the cloud's own]
    #[arg(long, env = "DLOG_TIER_ENDPOINT", hide_env_values = true, value_name = "URL")]
    tier_endpoint: Option<String>,
    /// Authenticate with the keys in the cloud's environment variables (env), or with the identity
    /// of this instance or pod (machine) [default: env]
    #[arg(long, env = "DLOG_TIER_CREDENTIALS", value_name = "env|machine")]
    tier_credentials: Option<Credentials>,
    /// Memory for reads from the store, from 32MiB to 64GiB
    /// [default: 256MiB, at most an eighth of --memory]
    #[arg(long, env = "DLOG_TIER_CACHE", value_name = "SIZE")]
    tier_cache: Option<String>,
    /// Bytes per second that a node uploads to the store at most, and the same for its reads; at
    /// least 1MiB [default: 100MiB]
    #[arg(long, env = "DLOG_TIER_RATE", value_name = "SIZE")]
    tier_rate: Option<String>,
    /// How long objects stay in the store at least after their records were deleted, from 1s to 30d
    /// [default: 1h]
    #[arg(long, env = "DLOG_TIER_DELETE_DELAY", value_name = "DURATION")]
    tier_delete_delay: Option<String>,
}

impl TierArgs {
    /// As [`TierArgs::into_config`], with a default cache that fits a node's memory.
    pub(super) fn into_config_within(
        self,
        memory: dlog_memory::Budget,
    ) -> anyhow::Result<Option<TierConfig>> {
        let most = if self.tier_cache.is_some() { u64::MAX } else { memory.tier_cache_max() };
        Ok(self
            .into_config()?
            .map(|config| TierConfig { cache_bytes: config.cache_bytes.min(most), ..config }))
    }

    /// Fills in defaults and validates, without contacting the store. `None` without `--tier`.
    ///
    /// # Errors
    /// Names the setting and what is allowed.
    pub fn into_config(self) -> anyhow::Result<Option<TierConfig>> {
        let cache_bytes = parsed("--tier-cache", self.tier_cache, units::size)?;
        let rate = parsed("--tier-rate", self.tier_rate, units::size)?;
        let delete_delay = parsed("--tier-delete-delay", self.tier_delete_delay, units::duration)?;
        let Some(url) = self.tier else { return Ok(None) };
        let location = Location::new(
            &url,
            self.tier_endpoint.as_deref(),
            self.tier_credentials.unwrap_or_default(),
        );
        let default = TierConfig::new(location.map_err(|why| anyhow::anyhow!("--tier: {why}"))?);
        let config = TierConfig {
            cache_bytes: cache_bytes.unwrap_or(default.cache_bytes),
            rate: rate.unwrap_or(default.rate),
            delete_delay: delete_delay.unwrap_or(default.delete_delay),
            ..default
        };
        config.validate()?;
        Ok(Some(config))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args() -> TierArgs {
        TierArgs { tier: Some("file:///not/mounted/yet".into()), ..TierArgs::default() }
    }

    #[test]
    fn only_the_url_is_needed() {
        assert!(TierArgs::default().into_config().expect("valid").is_none());
        let config = args().into_config().expect("valid").expect("a store");
        assert_eq!(
            (config.cache_bytes, config.rate, config.delete_delay.as_secs()),
            (256 << 20, 100 << 20, 3600)
        );
    }

    #[test]
    fn nonsense_is_refused_by_name() {
        for (bad, flag) in [
            (TierArgs { tier: Some("/a/path".into()), ..args() }, "--tier:"),
            (
                TierArgs { tier_endpoint: Some("http://127.0.0.1:1".into()), ..args() },
                "--tier-endpoint",
            ),
            (TierArgs { tier_cache: Some("much".into()), ..args() }, "--tier-cache"),
            (TierArgs { tier_cache: Some("31MiB".into()), ..args() }, "--tier-cache"),
            (TierArgs { tier_cache: Some("65GiB".into()), ..args() }, "--tier-cache"),
            (TierArgs { tier_rate: Some("1023KiB".into()), ..args() }, "--tier-rate"),
            (TierArgs { tier_delete_delay: Some("999ms".into()), ..args() }, "--tier-delete-delay"),
            (TierArgs { tier_delete_delay: Some("31d".into()), ..args() }, "--tier-delete-delay"),
        ] {
            let error = bad.into_config().expect_err(flag).to_string();
            assert!(error.contains(flag), "{error}");
        }
    }
}
