//! Reads the options of S3.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::signer::Signer;
use object_store::{BackoffConfig, Certificate, ObjectStore, RetryConfig};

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

/// A bucket.
pub(crate) struct S3 {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// `None`: each request needs the key of the customer (SSE-C), which executors must not get.
    pub(crate) signer: Option<Arc<dyn Signer>>,
    /// The headers that each upload needs. `object_store` adds them only to its own requests.
    pub(crate) encryption: Vec<(&'static str, String)>,
    /// The certificate authorities of the store in PEM. `None`: those of the system.
    pub(crate) authority: Option<String>,
}

impl S3 {
    /// Sends no request. The error is the problem with its remedy.
    pub(crate) fn open(bucket: &str, options: &BTreeMap<String, String>) -> Result<Self, String> {
        // reqwest is built without a TLS provider, so it uses that of the process.
        if rustls::crypto::CryptoProvider::get_default().is_none() {
            // An error means that another thread has set one.
            let _ = rustls::crypto::ring::default_provider().install_default();
        }
        let mut builder = AmazonS3Builder::from_env().with_retry(RetryConfig {
            backoff: BackoffConfig::default(),
            max_retries: 10,
            retry_timeout: RETRY_FOR,
        });
        for (name, value) in options.iter().filter(|(name, _)| *name != CA_FILE) {
            let key: AmazonS3ConfigKey = name.parse().map_err(|_| {
                format!(
                    "S3 has no option {name:?}; use endpoint, region, access_key_id, \
                     secret_access_key, session_token, allow_http, …"
                )
            })?;
            builder = builder.with_config(key, value);
        }
        let value = |(option, header): (&str, &'static str)| {
            Some((header, builder.get_config_value(&option.parse().ok()?)?))
        };
        let encryption: Vec<_> = ENCRYPTION.into_iter().filter_map(value).collect();
        // The other options have no effect without the first.
        let kind = value(ENCRYPTION[0]).map(|(_, kind)| kind);
        let (authority, certificates) =
            options.get(CA_FILE).map(|it| read(it)).transpose()?.unzip();
        let store = builder
            .with_bucket_name(bucket)
            .with_http_connector(Connector(certificates.unwrap_or_default()))
            .build();
        let store = Arc::new(store.map_err(|error| error.to_string())?);
        Ok(Self {
            signer: (kind.as_deref() != Some("sse-c")).then(|| store.clone() as Arc<dyn Signer>),
            encryption: kind.map(|_| encryption).unwrap_or_default(),
            authority,
            store,
        })
    }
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
