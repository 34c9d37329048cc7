//! The steps of a sign-on, for all providers of a cluster.

use meson_core::units::Timestamp;
use meson_protocol::api::{FinishSignOn, Identity, SignOnStarted};
use meson_protocol::token::{ClusterSecret, NamedToken};

use crate::code::CodeFlow;
use crate::discovery::Provider;
use crate::error::{SignOnError, excerpt};
use crate::flow::Flow;
use crate::id_token::{IdToken, Verified};
use crate::options::ProviderOptions;
use crate::rules::{self, Admission};

pub struct Providers {
    all: Vec<Provider>,
    /// The same on all coordinators.
    key: ClusterSecret,
}

impl Providers {
    /// Sends no requests.
    ///
    /// # Errors
    /// The HTTP client of a provider cannot be created.
    pub fn new(options: &[ProviderOptions], key: ClusterSecret) -> Result<Self, String> {
        let all = options.iter().map(|options| {
            Provider::new(options.clone())
                .map_err(|reason| format!("provider {:?}: {reason}", options.name))
        });
        Ok(Self {
            all: all.collect::<Result<_, _>>()?,
            key,
        })
    }

    /// Returns the names of the providers with which people can sign on.
    pub fn for_people(&self) -> impl Iterator<Item = &str> {
        let all = self.all.iter().map(|provider| &provider.options);
        all.filter(|it| it.client.is_some())
            .map(|it| it.name.as_str())
    }

    /// Starts the sign-on of a person. `origin` is the address of the web interface, like `https://meson.example`.
    ///
    /// # Errors
    /// The provider is unknown or not available.
    pub async fn start(
        &self,
        provider: &str,
        origin: &str,
        now: Timestamp,
    ) -> Result<SignOnStarted, SignOnError> {
        let flow = Flow::new(provider, origin, now)?;
        Ok(SignOnStarted {
            url: self.code_flow(&flow)?.url().await?,
            flow: flow.text().into(),
        })
    }

    /// Finishes the sign-on of a person.
    ///
    /// # Errors
    /// The response is invalid or was used before, or the provider is not available.
    pub async fn finish(
        &self,
        request: &FinishSignOn,
        now: Timestamp,
    ) -> Result<Admission, SignOnError> {
        let flow = Flow::parse(request.flow.expose())?;
        let code = flow.code(&self.key, request.response.expose(), now)?;
        let code_flow = self.code_flow(&flow)?;
        let verified = Box::pin(code_flow.redeem(code, now)).await?;
        Ok(self.admit(&code_flow.provider.options, &verified))
    }

    /// Checks the ID token of a job.
    ///
    /// # Errors
    /// The ID token is invalid, or its provider is not available.
    pub async fn exchange(&self, id_token: &str, now: Timestamp) -> Result<Admission, SignOnError> {
        let token = IdToken::parse(id_token.trim())?;
        let (issuer, audiences) = (token.unverified("iss").concat(), token.unverified("aud"));
        let of_issuer = self.all.iter().filter(|it| it.options.issuer == issuer);
        let known: Vec<_> = of_issuer
            .filter_map(|it| Some((it, it.options.audience.as_ref()?)))
            .collect();
        let Some((provider, audience)) = known.iter().find(|(_, it)| audiences.contains(it)) else {
            return Err(SignOnError::IdToken(match known.first() {
                Some((_, own)) => format!(
                    "has the audience {:?}, not {own:?}",
                    excerpt(&audiences.join(", "))
                ),
                None => format!(
                    "has the issuer {:?}, which this cluster does not accept for jobs",
                    excerpt(&issuer)
                ),
            }));
        };
        let verified = token.verify(provider, audience, None, now).await?;
        Ok(self.admit(&provider.options, &verified))
    }

    fn code_flow<'a>(&'a self, flow: &'a Flow) -> Result<CodeFlow<'a>, SignOnError> {
        let provider = self.all.iter().find(|it| it.options.name == flow.provider);
        let found = provider.and_then(|provider| {
            Some(CodeFlow {
                provider,
                client: provider.options.client.as_ref()?,
                flow,
                key: &self.key,
            })
        });
        found.ok_or_else(|| SignOnError::UnknownProvider(excerpt(&flow.provider)))
    }

    fn admit(
        &self,
        options: &ProviderOptions,
        Verified { claims, signed }: &Verified,
    ) -> Admission {
        let subject = claims.text("sub").unwrap_or_default();
        let person = excerpt(claims.text(&options.name_claim).unwrap_or(subject));
        let derive = |purpose: &str| {
            self.key
                .derive(&format!("{purpose} {} {signed}", options.name))
        };
        let mut used = options.rules.iter().flat_map(|rule| rule.claims.keys());
        Admission {
            omitted: used.find(|name| claims.is_omitted(name)).cloned(),
            token: NamedToken::signed_on(&person, derive("name"), derive("token")),
            identity: Identity {
                person,
                provider: options.name.clone(),
                subject: excerpt(subject),
            },
            permissions: rules::permissions(&options.rules, claims),
            lifetime: options.lifetime,
        }
    }
}
