//! The environment variables that each cloud's client gets.
//!
//! Without keys, `object_store` asks a metadata service, and some variables make it prefer one. So
//! it never sees the environment: it gets either one complete set of keys, or the machine's
//! identity.

use crate::location::Credentials;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    Amazon,
    Google,
    Azure,
}

type Names = &'static [&'static str];

/// The variables of one cloud.
struct Known {
    /// Each set is enough for `env`. The first complete one is used.
    keys: &'static [Names],
    /// What a platform sets for an instance or pod; only for `machine`.
    identity: Names,
    /// Needed with any credentials.
    required: Names,
    optional: Names,
}

const AMAZON: Known = Known {
    keys: &[
        &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
        &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    ],
    identity: &[
        "AWS_ROLE_ARN",
        "AWS_ROLE_SESSION_NAME",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_ENDPOINT_URL_STS",
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ],
    required: &[],
    optional: &[
        "AWS_REGION",
        "AWS_DEFAULT_REGION",
        "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
        "AWS_SERVER_SIDE_ENCRYPTION",
        "AWS_SSE_KMS_KEY_ID",
        "AWS_CHECKSUM_ALGORITHM",
    ],
};

const GOOGLE: Known = Known {
    keys: &[&[GOOGLE_KEY_TEXT], &[GOOGLE_KEY_FILE]],
    identity: &[],
    required: &[],
    optional: &[],
};

const AZURE: Known = Known {
    keys: &[
        &["AZURE_STORAGE_ACCOUNT_KEY"],
        &["AZURE_STORAGE_SAS_TOKEN"],
        &["AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_TENANT_ID"],
    ],
    identity: &[
        "AZURE_CLIENT_ID",
        "AZURE_TENANT_ID",
        "AZURE_FEDERATED_TOKEN_FILE",
        "IDENTITY_ENDPOINT",
    ],
    required: &["AZURE_STORAGE_ACCOUNT_NAME"],
    optional: &["AZURE_AUTHORITY_HOST"],
};

const GOOGLE_KEY_TEXT: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

impl Provider {
    pub fn of_scheme(scheme: &str) -> Option<Provider> {
        match scheme {
            "s3" => Some(Provider::Amazon),
            "gs" => Some(Provider::Google),
            "az" => Some(Provider::Azure),
            _ => None,
        }
    }

    /// The endpoint that the cloud's own tools would use. If it were ignored, requests that are
    /// meant for a private server would go to the cloud.
    pub fn endpoint(self, environment: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        let names: Names = if self == Provider::Amazon {
            &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]
        } else {
            &[]
        };
        set(names, environment).into_iter().next().map(|(_, value)| value)
    }

    fn known(self) -> Known {
        match self {
            Provider::Amazon => AMAZON,
            Provider::Google => GOOGLE,
            Provider::Azure => AZURE,
        }
    }
}

/// Names and values. It has no `Debug`, so that nothing can print it.
#[derive(Clone)]
pub(crate) struct Variables {
    credentials: Vec<(&'static str, String)>,
    settings: Vec<(&'static str, String)>,
}

impl Variables {
    pub fn read(
        provider: Provider,
        credentials: Credentials,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Variables, String> {
        let known = provider.known();
        let complete = |names: &Names| {
            Some(set(names, environment)).filter(|found| found.len() == names.len())
        };
        let credentials = match credentials {
            Credentials::Env => {
                known.keys.iter().find_map(complete).ok_or_else(|| no_keys(known.keys))?
            }
            Credentials::Machine => set(known.identity, environment),
        };
        let mut settings = complete(&known.required)
            .ok_or_else(|| format!("the store needs {}", known.required.join(" and ")))?;
        settings.extend(set(known.optional, environment));
        let variables = Variables { credentials, settings };
        if let Some((name, _)) = variables.all().find(|(name, value)| !is_well_formed(name, value))
        {
            return Err(format!(
                "{name} has a character that doesn't belong there; check its value"
            ));
        }
        Ok(variables)
    }

    /// Refuses what `object_store` would silently drop or misread.
    pub fn check_combination(&self, bucket: &str, endpoint: Option<&str>) -> Result<(), String> {
        let value = |wanted| self.all().find(|(name, _)| *name == wanted).map(|(_, value)| value);
        let is_kms =
            value("AWS_SERVER_SIDE_ENCRYPTION").is_some_and(|kind| kind.starts_with("aws:kms"));
        if value("AWS_SSE_KMS_KEY_ID").is_some() && !is_kms {
            return Err(
                "AWS_SSE_KMS_KEY_ID has no effect without AWS_SERVER_SIDE_ENCRYPTION=aws:kms"
                    .to_owned(),
            );
        }
        let is_on = |text: &str| {
            ["1", "true", "on", "yes", "y"].contains(&text.to_ascii_lowercase().as_str())
        };
        let lacks_bucket = |endpoint: &str| !endpoint.contains(&format!("://{bucket}."));
        if value("AWS_VIRTUAL_HOSTED_STYLE_REQUEST").is_some_and(is_on)
            && endpoint.is_some_and(lacks_bucket)
        {
            return Err(
                "with AWS_VIRTUAL_HOSTED_STYLE_REQUEST, the endpoint's host must begin with the \
                 bucket's name, as in https://BUCKET.HOST"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Who gives the tokens with these variables, and what to do if it gives none.
    pub fn token_service(
        &self,
        provider: Provider,
        credentials: Credentials,
    ) -> (&'static str, &'static str) {
        let has = |prefix| self.credentials.iter().any(|(name, _)| name.starts_with(prefix));
        match provider {
            Provider::Amazon if has("AWS_WEB_IDENTITY") => {
                ("AWS STS", "check AWS_ROLE_ARN and the role's trust policy")
            }
            Provider::Amazon if has("AWS_CONTAINER") => {
                ("the container's credential service", "check that the task or pod has a role")
            }
            Provider::Amazon => (
                "the instance's metadata service",
                "check that the instance has a role; a container needs a hop limit of 2 for that \
                 service",
            ),
            Provider::Azure if has("AZURE_CLIENT_SECRET") || has("AZURE_FEDERATED") => (
                "Microsoft Entra ID",
                "check AZURE_TENANT_ID, AZURE_CLIENT_ID, and the secret or federated credential",
            ),
            Provider::Azure => {
                ("Azure's metadata service", "check that the machine has a managed identity")
            }
            Provider::Google if credentials == Credentials::Env => {
                ("Google's token service", "check the key")
            }
            Provider::Google => (
                "Google's metadata service",
                "check that the machine or pod has a service account; a key in \
                 GOOGLE_APPLICATION_CREDENTIALS needs --tier-credentials env",
            ),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.credentials.iter().chain(&self.settings).map(|(name, value)| (*name, value.as_str()))
    }

    /// Replaces each credential in `text` with the name of its variable.
    pub fn hide(&self, text: &str) -> String {
        let mut longest_first: Vec<_> = self.credentials.iter().collect();
        longest_first.sort_by_key(|(_, value)| std::cmp::Reverse(value.len()));
        longest_first
            .iter()
            .fold(text.to_owned(), |text, (name, value)| text.replace(value, &format!("${name}")))
    }
}

/// Those of the variables that have a value. One that was made from a file often ends with a
/// newline.
fn set(names: Names, environment: &dyn Fn(&str) -> Option<String>) -> Vec<(&'static str, String)> {
    let values =
        names.iter().filter_map(|name| Some((*name, environment(name)?.trim().to_owned())));
    values.filter(|(_, value)| !value.is_empty()).collect()
}

/// `object_store` puts values into headers and host names, and panics if they don't fit there.
fn is_well_formed(name: &str, value: &str) -> bool {
    match name {
        GOOGLE_KEY_TEXT | GOOGLE_KEY_FILE => true,
        "AWS_REGION" | "AWS_DEFAULT_REGION" => {
            value.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        }
        "AWS_SECRET_ACCESS_KEY" => !value.contains(char::is_control),
        _ => value.chars().all(|c| c.is_ascii_graphic()),
    }
}

fn no_keys(keys: &[Names]) -> String {
    let has_a_smaller = |names: Names| {
        keys.iter().any(|other| other.len() < names.len() && names.starts_with(other))
    };
    let ways: Vec<String> = keys
        .iter()
        .filter(|names| !has_a_smaller(names))
        .map(|names| names.join(" and "))
        .collect();
    format!(
        "there are no keys for the store: set {}, or use the identity of this instance or pod with \
         --tier-credentials machine",
        ways.join(", or ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The variables that a client gets with `env`, if `set` are those in the environment.
    fn passed(provider: Provider, set: &[&str]) -> Result<Vec<&'static str>, String> {
        let variables = Variables::read(provider, Credentials::Env, &|name| {
            set.contains(&name).then(|| "x\n".into())
        })?;
        assert!(variables.all().all(|(_, value)| value == "x"), "without the newline");
        Ok(variables.all().map(|(name, _)| name).collect())
    }

    #[test]
    fn an_identity_is_no_substitute_for_keys() {
        for provider in [Provider::Amazon, Provider::Google, Provider::Azure] {
            let Known { identity, required, optional, .. } = provider.known();
            let error =
                passed(provider, &[identity, required, optional].concat()).expect_err("no keys");
            assert!(error.contains("there are no keys"), "{error}");
        }
        let error = passed(Provider::Amazon, &["AWS_ACCESS_KEY_ID"]).expect_err("half of a set");
        assert!(
            error.contains("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use"),
            "{error}"
        );
    }

    #[test]
    fn a_client_gets_one_set_of_keys_and_no_identity() {
        for provider in [Provider::Amazon, Provider::Google, Provider::Azure] {
            let Known { keys, identity, required, .. } = provider.known();
            for keys in keys {
                assert_eq!(
                    passed(provider, &[keys, identity, required].concat()),
                    Ok([keys, required].concat())
                );
            }
        }
    }

    #[test]
    fn a_malformed_value_is_named_and_not_shown() {
        for bad in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION"] {
            let environment =
                |name: &str| Some(if name == bad { "hunter\n2" } else { "x" }.to_owned());
            let error =
                Variables::read(Provider::Amazon, Credentials::Env, &environment).err().expect(bad);
            assert!(error.starts_with(bad) && !error.contains("hunter"), "{error}");
        }
    }

    #[test]
    fn the_client_knows_every_variable() {
        use object_store::{aws::AmazonS3ConfigKey, azure::AzureConfigKey, gcp::GoogleConfigKey};
        fn check<K: std::str::FromStr>(Known { keys, identity, required, optional }: Known) {
            for name in [&keys.concat(), identity, required, optional].concat() {
                assert!(name.to_ascii_lowercase().parse::<K>().is_ok(), "{name}");
            }
        }
        check::<AmazonS3ConfigKey>(AMAZON);
        check::<GoogleConfigKey>(GOOGLE);
        check::<AzureConfigKey>(AZURE);
    }
}
