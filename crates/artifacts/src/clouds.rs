//! Reads the URL and the options of S3, Google Cloud Storage and Azure.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::signer::Signer;
use object_store::{BackoffConfig, Certificate, ObjectStore, RetryConfig};

use crate::config::StoreConfig;
use crate::proxy::Connector;

/// Failed requests are repeated for this time before an error is returned.
const RETRY_FOR: Duration = Duration::from_secs(30);
/// The option with the path of the store's certificate authorities.
const CA_FILE: &str = "ca_file";
/// The options for the encryption of objects, with their headers:
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>.
const ENCRYPTION: [(&str, &str); 3] = [
    ("server_side_encryption", "x-amz-server-side-encryption"),
    (
        "sse_kms_key_id",
        "x-amz-server-side-encryption-aws-kms-key-id",
    ),
    (
        "sse_bucket_key_enabled",
        "x-amz-server-side-encryption-bucket-key-enabled",
    ),
];

/// How a store signs requests.
pub(crate) struct Signing {
    pub(crate) signer: Arc<dyn Signer>,
    /// The headers that each upload needs. `object_store` adds them only to its own requests.
    pub(crate) headers: Vec<(&'static str, String)>,
    /// Whether a signature can include the SHA-256 of the content, and these headers.
    pub(crate) binds_content: bool,
}

/// A bucket, or a container of Azure.
pub(crate) struct Bucket {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// `None`: the credentials cannot sign, or each request needs a key that executors must not get.
    pub(crate) signing: Option<Signing>,
    /// The certificate authorities of the store in PEM. `None`: those of the system.
    pub(crate) authority: Option<String>,
}

/// What the builders of all clouds need.
struct Settings<'a> {
    bucket: &'a str,
    config: &'a StoreConfig,
    uses_own_variables: bool,
    retry: RetryConfig,
    connector: Connector,
}

type Opened = Result<(Arc<dyn ObjectStore>, Option<Signing>), String>;

impl Bucket {
    /// Returns the bucket of a URL, and the path in it. Sends no request. With `uses_own_variables`, missing options
    /// come from the environment of this process. The error is the problem with its remedy.
    pub(crate) fn open(
        config: &StoreConfig,
        uses_own_variables: bool,
    ) -> Result<(Self, Path), String> {
        let (scheme, rest) = config.url.split_once("://").unwrap_or_default();
        let open: fn(Settings<'_>) -> Opened = match scheme {
            "s3" => s3,
            "gs" => google,
            "az" => azure,
            _ => return Err("it must start with file://, s3://, gs:// or az://".to_owned()),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(format!(
                "the bucket is missing: write {scheme}://bucket/prefix"
            ));
        }
        if bucket.contains('@') || (bucket.contains(':') && prefix.contains('@')) {
            return Err("it contains a key or an account; move it to the options".to_owned());
        }
        let prefix = Path::parse(prefix).map_err(|error| error.to_string())?;
        // reqwest is built without a TLS provider, so it uses that of the process.
        meson_certs::install_crypto();
        let authority = config.options.get(CA_FILE).map(|it| read(it));
        let (authority, certificates) = authority.transpose()?.unzip();
        let (store, signing) = open(Settings {
            bucket,
            config,
            uses_own_variables,
            retry: RetryConfig {
                backoff: BackoffConfig::default(),
                max_retries: 10,
                retry_timeout: RETRY_FOR,
            },
            connector: Connector(certificates.unwrap_or_default()),
        })?;
        Ok((
            Self {
                store,
                signing,
                authority,
            },
            prefix,
        ))
    }
}

impl Settings<'_> {
    /// Returns the options with the keys of one cloud. `known` are the usual ones.
    fn options<K: FromStr>(&self, cloud: &str, known: &str) -> Result<Vec<(K, &str)>, String> {
        let options = self
            .config
            .options
            .iter()
            .filter(|(name, _)| *name != CA_FILE);
        let options = options.map(|(name, value)| match name.parse() {
            Ok(key) => Ok((key, value.as_str())),
            Err(_) => Err(format!("{cloud} has no option {name:?}; use {known}, …")),
        });
        options.collect()
    }
}

fn s3(settings: Settings<'_>) -> Opened {
    let known = "endpoint, region, access_key_id, secret_access_key, session_token, allow_http";
    let mut builder = settings
        .uses_own_variables
        .then(AmazonS3Builder::from_env)
        .unwrap_or_default();
    for (key, value) in settings.options::<AmazonS3ConfigKey>("S3", known)? {
        builder = builder.with_config(key, value);
    }
    let value = |(option, header): (&str, &'static str)| {
        Some((header, builder.get_config_value(&option.parse().ok()?)?))
    };
    // The other options have no effect without the first.
    let kind = value(ENCRYPTION[0]).map(|(_, kind)| kind);
    let headers = ENCRYPTION
        .into_iter()
        .filter(|_| kind.is_some())
        .filter_map(value)
        .collect();
    let builder = builder
        .with_bucket_name(settings.bucket)
        .with_retry(settings.retry);
    let store = builder.with_http_connector(settings.connector).build();
    let store = Arc::new(store.map_err(|error| error.to_string())?);
    let signing = Signing {
        signer: store.clone(),
        headers,
        binds_content: true,
    };
    Ok((store, (kind.as_deref() != Some("sse-c")).then_some(signing)))
}

fn google(settings: Settings<'_>) -> Opened {
    let known = "service_account_path, application_credentials, base_url";
    let mut builder = settings
        .uses_own_variables
        .then(GoogleCloudStorageBuilder::from_env)
        .unwrap_or_default();
    for (key, value) in settings.options::<GoogleConfigKey>("Google Cloud Storage", known)? {
        builder = builder.with_config(key, value);
    }
    let is_set = |key| {
        builder
            .get_config_value(&key)
            .is_some_and(|it| it != "false")
    };
    let can_sign = !is_set(GoogleConfigKey::BearerToken) && !is_set(GoogleConfigKey::SkipSignature);
    let builder = builder
        // Each request deletes one object, and not every service at a `base_url` knows batches.
        .with_disable_bulk_delete(true)
        .with_bucket_name(settings.bucket)
        .with_retry(settings.retry);
    let store = builder.with_http_connector(settings.connector).build();
    let store = Arc::new(store.map_err(|error| error.to_string())?);
    let signing = Signing {
        signer: store.clone(),
        headers: Vec::new(),
        binds_content: false,
    };
    Ok((store, can_sign.then_some(signing)))
}

fn azure(settings: Settings<'_>) -> Opened {
    let known = "account_name, account_key, client_id, tenant_id, endpoint, allow_http";
    let mut builder = settings
        .uses_own_variables
        .then(MicrosoftAzureBuilder::from_env)
        .unwrap_or_default();
    for (key, value) in settings.options::<AzureConfigKey>("Azure", known)? {
        builder = builder.with_config(key, value);
    }
    let is_set = |key| {
        builder
            .get_config_value(&key)
            .is_some_and(|it| it != "false")
    };
    let cannot_sign = [
        AzureConfigKey::SasKey,
        AzureConfigKey::EncryptionKey,
        AzureConfigKey::SkipSignature,
    ];
    let can_sign = !cannot_sign.into_iter().any(is_set);
    let builder = builder
        .with_container_name(settings.bucket)
        .with_retry(settings.retry);
    let store = builder.with_http_connector(settings.connector).build();
    let store = Arc::new(store.map_err(|error| error.to_string())?);
    // https://learn.microsoft.com/rest/api/storageservices/put-blob
    let headers = vec![("x-ms-blob-type", "BlockBlob".to_owned())];
    let signing = Signing {
        signer: store.clone(),
        headers,
        binds_content: false,
    };
    Ok((store, can_sign.then_some(signing)))
}

/// Returns the certificates in a file, also as PEM. This text has no private key, because executors get it.
fn read(file: &str) -> Result<(String, Vec<Certificate>), String> {
    const END: &str = "-----END CERTIFICATE-----";
    let failed = |cause: String| format!("cannot read {CA_FILE} {file}: {cause}");
    let text = std::fs::read_to_string(file).map_err(|error| failed(error.to_string()))?;
    let blocks = text.split_inclusive(END).filter(|it| it.ends_with(END));
    let blocks =
        blocks.filter_map(|it| Some(format!("{}\n", &it[it.rfind("-----BEGIN CERTIFICATE")?..])));
    let pem: String = blocks.collect();
    match Certificate::from_pem_bundle(pem.as_bytes()) {
        Ok(certificates) if !certificates.is_empty() => Ok((pem, certificates)),
        _ => Err(failed(
            "it has no valid certificate; use a file in the format PEM".to_owned(),
        )),
    }
}
