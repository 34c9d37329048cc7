//! Signed requests. They let executors read and write single blobs without the credentials of the store.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use object_store::signer::{HeaderName, HeaderValue, Method, SignedUrlOptions};

use crate::digest::Digest;
use crate::error::Error;
use crate::store::BlobStore;

/// A signed request is valid for this time. It may end later.
const SIGNED_FOR: Duration = Duration::from_secs(15 * 60);
/// The largest body that S3 accepts in one request: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>.
const MAX_PUT_BYTES: u64 = 5 << 30;
/// The header with the SHA-256 of the body. S3 refuses a body with another digest:
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity.html>.
const CHECKSUM: &str = "x-amz-checksum-sha256";

/// A request that needs no credentials. It is valid for 15 minutes.
#[derive(Clone, PartialEq, Eq)]
pub struct SignedRequest {
    /// The URL, including the signature.
    pub url: String,
    /// The names and values of headers that must be sent.
    pub headers: Vec<(String, String)>,
}

impl fmt::Debug for SignedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl BlobStore {
    /// Returns whether executors can reach the store with signed requests.
    #[must_use]
    pub fn signs_requests(&self) -> bool {
        self.backend.signing.is_some()
    }

    /// Signs a `GET` of one object. `None`: the store cannot sign it.
    pub async fn signed_get(&self, digest: &Digest) -> Option<SignedRequest> {
        let (object, options) = (self.object(digest), SignedUrlOptions::default());
        logged(self.signed(Method::GET, &object, options).await)
    }

    /// Returns whether an upload of this object may go directly to the store. Only S3 refuses content with another
    /// digest. In other stores, a signed request could replace an object with other content.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn allows_signed_put(&self, digest: &Digest) -> Result<bool, Error> {
        Ok(match &self.backend.signing {
            Some(signing) => signing.binds_content || self.size(digest).await?.is_none(),
            None => false,
        })
    }

    /// Signs a `PUT` of one object. `None`: a coordinator must receive it.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn signed_put(
        &self,
        digest: &Digest,
        bytes: u64,
    ) -> Result<Option<SignedRequest>, Error> {
        let is_allowed = bytes <= MAX_PUT_BYTES && self.allows_signed_put(digest).await?;
        let Some(signing) = self.backend.signing.as_ref().filter(|_| is_allowed) else {
            return Ok(None);
        };
        let mut headers = signing.headers.clone();
        let mut options = SignedUrlOptions::default();
        if signing.binds_content {
            headers.insert(0, (CHECKSUM, BASE64_STANDARD.encode(digest.as_bytes())));
            for (name, value) in &headers {
                let Ok(value) = HeaderValue::from_str(value) else {
                    return Ok(None);
                };
                options = options.with_signed_header(HeaderName::from_static(name), value);
            }
        }
        let signed = logged(
            self.signed(Method::PUT, &self.object(digest), options)
                .await,
        );
        let headers = headers
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        Ok(signed.map(|request| SignedRequest {
            headers: headers.collect(),
            ..request
        }))
    }

    /// Google and Azure need a permission of their own for signatures.
    pub(crate) async fn check_signing(&self, object: &str) -> Result<Option<SignedRequest>, Error> {
        self.signed(Method::GET, object, SignedUrlOptions::default())
            .await
    }

    async fn signed(
        &self,
        method: Method,
        object: &str,
        options: SignedUrlOptions,
    ) -> Result<Option<SignedRequest>, Error> {
        let Some(signing) = &self.backend.signing else {
            return Ok(None);
        };
        let path = self.backend.path(object);
        let url = signing
            .signer
            .signed_url_opts(method, &path, SIGNED_FOR, &options);
        let url = url
            .await
            .map_err(self.backend.failed("sign a request for", object))?;
        Ok(Some(SignedRequest {
            url: url.into(),
            headers: Vec::new(),
        }))
    }
}

/// Without a signature, the data passes a coordinator.
fn logged(signed: Result<Option<SignedRequest>, Error>) -> Option<SignedRequest> {
    signed
        .inspect_err(|error| tracing::warn!(%error, "cannot sign a request"))
        .ok()?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::StoreConfig;

    #[tokio::test]
    async fn a_signed_upload_has_the_configured_encryption() {
        let config = StoreConfig::new("s3://bucket")
            .option("endpoint", "https://127.0.0.1:9")
            .option("access_key_id", "the-id")
            .option("secret_access_key", "hunter2");
        let put = async |config: StoreConfig| {
            let store = BlobStore::open(&config).unwrap();
            store.signed_put(&Digest::of(b""), 0).await.unwrap()
        };
        let kms = config.clone().option("server_side_encryption", "aws:kms");
        let signed = put(kms.option("sse_kms_key_id", "key-7")).await.unwrap();
        let key = "x-amz-server-side-encryption-aws-kms-key-id";
        assert!(signed.url.contains(key), "{}", signed.url);
        let values: Vec<_> = signed.headers.iter().map(|(_, value)| value).collect();
        assert_eq!(values[1..], ["aws:kms", "key-7"]);
        // Executors must not get the key of the customer.
        let own_key = config.option("server_side_encryption", "sse-c");
        assert_eq!(
            put(own_key.option("sse_customer_key_base64", "a2V5")).await,
            None
        );
    }

    #[tokio::test]
    async fn a_signed_request_allows_one_blob_with_its_content() {
        let config = StoreConfig::new("s3://bucket/prefix")
            .option("region", "us-east-1")
            .option("access_key_id", "the-id")
            .option("secret_access_key", "hunter2");
        let store = BlobStore::open(&config).unwrap();
        let digest = Digest::of(b"abc");
        let get = store.signed_get(&digest).await.unwrap();
        let put = store.signed_put(&digest, 3).await.unwrap().unwrap();
        for request in [&get, &put] {
            let object = &digest.to_hex()[2..];
            assert!(request.url.contains(object), "{}", request.url);
            assert!(request.url.contains("X-Amz-Expires=900"), "{}", request.url);
            assert!(!request.url.contains("hunter2"), "{}", request.url);
            assert_eq!(format!("{request:?}"), "(secret)");
        }
        let signed = "X-Amz-SignedHeaders=host%3Bx-amz-checksum-sha256";
        assert!(put.url.contains(signed), "{}", put.url);
        // The test vector of FIPS 180-4 for "abc", in base64.
        let checksum = "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
        assert_eq!(
            put.headers,
            [("x-amz-checksum-sha256".to_owned(), checksum.to_owned())]
        );
        assert_eq!(
            store.signed_put(&digest, MAX_PUT_BYTES + 1).await.unwrap(),
            None
        );
    }
}
