//! The settings of HTTP on the ports for clients.

use dlog_format::schemas::settings::RegistryConfig;
use dlog_format::units;
use std::str::FromStr;
use tonic::codegen::http::uri::Authority;

/// `--http`, `--http-origins`, and the schema registry of the records that it decodes.
#[derive(Clone, Debug, Default)]
pub struct HttpConfig {
    pub mode: HttpMode,
    pub origins: Origins,
    pub registry: RegistryConfig,
}

impl HttpConfig {
    /// The settings by their keys in the configuration file.
    pub fn listed(&self) -> Vec<(&'static str, String)> {
        let mode = match self.mode {
            HttpMode::On => "on",
            HttpMode::Api => "api",
            HttpMode::Off => "off",
        };
        vec![
            ("http", mode.to_owned()),
            ("http_origins", self.origins.0.join(",")),
            ("schema_registry", self.registry.place()),
        ]
    }
}

/// What is answered over HTTP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HttpMode {
    /// The API and the console.
    #[default]
    On,
    /// The API alone.
    Api,
    /// Nothing.
    Off,
}

impl FromStr for HttpMode {
    type Err = String;

    fn from_str(text: &str) -> Result<HttpMode, String> {
        match units::switch(text) {
            Ok(true) => Ok(HttpMode::On),
            Ok(false) => Ok(HttpMode::Off),
            Err(_) if text == "api" => Ok(HttpMode::Api),
            Err(_) => Err("on, api and off are allowed".to_owned()),
        }
    }
}

/// Web sites as browsers name them in `Origin`: in lower case, without a path or a default port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origins(pub Vec<String>);

impl FromStr for Origins {
    type Err = String;

    fn from_str(list: &str) -> Result<Origins, String> {
        let one = |text: &str| {
            let wrong = || {
                format!(
                    "{text:?} is not an origin: write it like https://app.example.com, without a \
                     path or *"
                )
            };
            let origin = text.trim().trim_end_matches('/').to_ascii_lowercase();
            let (host, default_port) = match origin.split_once("://") {
                Some(("http", host)) => (host, ":80"),
                Some(("https", host)) => (host, ":443"),
                _ => return Err(wrong()),
            };
            if host.parse::<Authority>().is_err() || host.contains(['*', '@']) {
                return Err(wrong());
            }
            Ok(origin.strip_suffix(default_port).unwrap_or(&origin).to_owned())
        };
        list.split(',').map(one).collect::<Result<_, _>>().map(Origins)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_written_as_browsers_send_them() {
        let parsed: Origins =
            "https://App.example.com:443/, http://localhost:8080".parse().expect("two");
        assert_eq!(parsed.0, ["https://app.example.com", "http://localhost:8080"]);
        for wrong in [
            "*",
            "null",
            "app.example.com",
            "https://*.example.com",
            "https://a.example/path",
            "http://",
        ] {
            assert!(wrong.parse::<Origins>().is_err(), "{wrong}");
        }
        let modes = ["on", "api", "off", "false", "all"].map(|text| text.parse().ok());
        assert_eq!(
            modes,
            [
                Some(HttpMode::On),
                Some(HttpMode::Api),
                Some(HttpMode::Off),
                Some(HttpMode::Off),
                None
            ]
        );
    }
}
