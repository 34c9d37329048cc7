//! Access control of the HTTP API, from `[http]` and `[sign_on]`. Refuses configurations that would give strangers access.

use meson_api::AccessOptions;
use meson_sign_on::ProviderOptions;

use super::{Config, ConfigError, Http, Tls};

impl Config {
    pub(crate) fn access(&self) -> Result<AccessOptions, ConfigError> {
        let providers = self.providers();
        let mut access = self.http.access();
        if !access.tokens
            && access.only_own_user
            && let Err(error) = meson_http::peer::check()
        {
            tracing::warn!(%error, "cannot identify the users of connections; all requests need a token");
            access.tokens = true;
        }
        Ok(AccessOptions {
            providers: providers
                .map_err(|(key, problem)| ConfigError::Argument(format!("{key}: {problem}")))?,
            separations: self.separations(),
            audit: Some(self.node.data.join("audit.log")),
            ..access
        })
    }

    /// Reads the providers of `[sign_on]` with their files.
    pub(super) fn providers(&self) -> Result<Vec<ProviderOptions>, (&'static str, String)> {
        if !self.sign_on.is_empty() && !self.http.access().tokens {
            let problem = "requests need no token, so a sign-on has no effect: write `tokens = true` in [http]";
            return Err(("sign_on", problem.to_owned()));
        }
        let all = self.sign_on.iter();
        all.map(|(name, provider)| provider.options(name)).collect()
    }
}

impl Http {
    pub(super) fn access(&self) -> AccessOptions {
        AccessOptions {
            tokens: self.tokens.unwrap_or(self.is_public()),
            names: self.names(),
            audit: None,
            only_own_user: !self.insecure,
            providers: Vec::new(),
            separations: Vec::new(),
        }
    }

    /// Refuses a public address without tokens or without TLS, unless `insecure` is set.
    pub(super) fn check_access(&self) -> Result<(), (&'static str, String)> {
        if self.is_public() && !self.access().tokens && !self.insecure {
            return Err((
                "http.tokens",
                format!(
                    "other machines can reach {}, and without tokens they can run commands on the agents: \
                     remove `tokens`, listen on 127.0.0.1, or write `insecure = true` to accept this",
                    self.listen
                ),
            ));
        }
        if self.is_public() && self.tls == Tls::Off && !self.insecure {
            return Err((
                "http.tls",
                format!(
                    "other machines can reach {}, and without TLS the network can read access tokens: write \
                     `tls = true`, listen on 127.0.0.1, or write `insecure = true` to accept this",
                    self.listen
                ),
            ));
        }
        Ok(())
    }

    fn is_public(&self) -> bool {
        !self.address().is_ok_and(|listen| listen.ip().is_loopback())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http(text: &str) -> Http {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn public_addresses_need_tls_and_tokens() {
        for (text, tokens, accepted) in [
            ("listen = '127.0.0.1:7070'", false, true),
            ("listen = '[::1]:7070'", false, true),
            ("listen = '127.0.0.1:7070'\ntokens = true", true, true),
            ("listen = '0.0.0.0:7070'", true, false),
            ("listen = '0.0.0.0:7070'\ntls = true", true, true),
            (
                "listen = '10.0.0.1:7070'\ntls = true\ntokens = false",
                false,
                false,
            ),
            (
                "listen = '[::]:7070'\ntokens = false\ninsecure = true",
                false,
                true,
            ),
        ] {
            let http = http(text);
            assert_eq!(http.access().tokens, tokens, "{text}");
            assert_eq!(http.check_access().is_ok(), accepted, "{text}");
        }
    }
}
