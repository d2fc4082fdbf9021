//! The flags of an identity provider.

use anyhow::{bail, ensure};
use dlog_node_runtime::base::oidc::OidcConfig;
use std::path::PathBuf;

#[derive(clap::Args, Debug, Default, Clone, PartialEq)]
pub struct OidcArgs {
    /// Accept the JWTs of this OpenID Connect provider as logins. Needs --oidc-audience and --certs
    #[arg(long, env = "DLOG_OIDC_ISSUER", value_name = "URL")]
    oidc_issuer: Option<String>,
    /// The audience that a JWT must name in its claim aud
    #[arg(long, env = "DLOG_OIDC_AUDIENCE", value_name = "TEXT")]
    oidc_audience: Option<String>,
    /// The claim that has the audience, such as client_id for tokens without aud [default: aud]
    #[arg(long, env = "DLOG_OIDC_AUDIENCE_CLAIM", value_name = "CLAIM")]
    oidc_audience_claim: Option<String>,
    /// The provider's public keys [default: from its discovery document]
    #[arg(long, env = "DLOG_OIDC_JWKS", value_name = "URL|FILE", value_hint = clap::ValueHint::FilePath)]
    oidc_jwks: Option<String>,
    /// The claim that has the user's name; a nested one is a JSON pointer, like /user/name
    /// [default: sub]
    #[arg(long, env = "DLOG_OIDC_USER_CLAIM", value_name = "CLAIM")]
    oidc_user_claim: Option<String>,
    /// The CAs of the provider's HTTPS, in PEM form [default: those of the system]
    #[arg(long, env = "DLOG_OIDC_CA", value_name = "FILE")]
    oidc_ca: Option<PathBuf>,
}

impl OidcArgs {
    /// `None` without any of the flags.
    ///
    /// # Errors
    /// Names the flag that is missing or wrong.
    pub fn into_config(self, has_certificates: bool) -> anyhow::Result<Option<OidcConfig>> {
        if self == OidcArgs::default() {
            return Ok(None);
        }
        let (Some(issuer), Some(audience)) =
            (self.oidc_issuer, self.oidc_audience.filter(|it| !it.is_empty()))
        else {
            bail!("an identity provider needs both --oidc-issuer and --oidc-audience");
        };
        ensure!(has_certificates, "--oidc-issuer needs --certs, because every login needs TLS");
        let audience_claim = self.oidc_audience_claim.unwrap_or_else(|| "aud".to_owned());
        let names = [
            issuer,
            audience,
            audience_claim,
            self.oidc_user_claim.unwrap_or_else(|| "sub".to_owned()),
        ];
        OidcConfig::new(names, self.oidc_jwks.as_deref(), self.oidc_ca.as_deref()).map(Some)
    }
}
