//! The URLs of buckets in S3, Google Cloud Storage and Azure.
//!
//! Only the listed parameters are accepted, because others of `object_store` would open files on the node. Errors never
//! quote the URL, which may hold secrets anywhere if it is malformed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{BackoffConfig, Error, ObjectStore, RetryConfig};
use serde_json::Value;
use sqlstate::{SqlError, SqlResult};
use url::Url;

use crate::directory::ExternalDir;
use crate::failure;
use crate::private_ca::PrivateCas;
use crate::store::{Store, invalid_url};

/// How long a failing request is retried before its caller sees the error. Jobs then try again by themselves.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
const RETRIES_MAX: usize = if cfg!(test) { 0 } else { 100 };

/// The longest URL. Percent-encoding may triple its length, and the HTTP client panics at 64 KiB.
const URL_BYTES_MAX: usize = 16 << 10;

/// The parameters of S3's server-side encryption.
const ENCRYPTION: &str = "server_side_encryption";
const KMS_KEY: &str = "sse_kms_key_id";
const BUCKET_KEY: &str = "sse_bucket_key_enabled";
const CUSTOMER_KEY: &str = "sse_customer_key_base64";

/// The parameters for stores that are only partly compatible with S3.
const NO_BULK_DELETE: &str = "disable_bulk_delete";
const HOSTED_STYLE: &str = "virtual_hosted_style_request";

/// The parameters that all providers have, besides `auth`.
const OF_CONNECTIONS: &[&str] = &["ca_file", "timeout"];

#[derive(Clone, Copy)]
enum Provider {
    S3,
    Gcs,
    Azure,
}

impl Provider {
    /// Its own parameters: the public ones, and the secret ones.
    fn parameters(self) -> (&'static [&'static str], &'static [&'static str]) {
        match self {
            Provider::S3 => (
                &[
                    "region",
                    "endpoint",
                    "checksum_algorithm",
                    NO_BULK_DELETE,
                    HOSTED_STYLE,
                    ENCRYPTION,
                    KMS_KEY,
                    BUCKET_KEY,
                ],
                &["access_key_id", "secret_access_key", "session_token", CUSTOMER_KEY],
            ),
            Provider::Gcs => (&[], &["service_account_key"]),
            Provider::Azure => (&["account_name", "endpoint"], &["access_key", "sas_token"]),
        }
    }

    /// Without one of these, `object_store` would ask the machine's metadata service for credentials.
    fn credentials(self) -> &'static [&'static str] {
        match self {
            Provider::S3 => &["secret_access_key"],
            Provider::Gcs | Provider::Azure => self.parameters().1,
        }
    }
}

fn parse(url: &str) -> SqlResult<Url> {
    // Keys contain plus signs, which would be read as spaces.
    Url::parse(&url.replace('+', "%2B")).map_err(invalid_url)
}

/// True if the URL names a bucket and asks for the node's own credentials, in any spelling that `open` accepts.
pub(crate) fn asks_for_node_credentials(url: &str) -> bool {
    parse(url).is_ok_and(|url| {
        matches!(url.scheme(), "s3" | "gs" | "az")
            && url.query_pairs().any(|(name, value)| name == "auth" && value == "implicit")
    })
}

/// Opens a URL that begins with `s3://`, `gs://` or `az://`.
pub(crate) fn open(url: &str, external_dir: Option<&ExternalDir>) -> SqlResult<Store> {
    let provider = match url.split_once("://") {
        Some(("s3", _)) => Provider::S3,
        Some(("gs", _)) => Provider::Gcs,
        _ => Provider::Azure,
    };
    if url.len() > URL_BYTES_MAX {
        return Err(invalid_url(format_args!("it is longer than {URL_BYTES_MAX} bytes")));
    }
    let url = parse(url)?;
    let bucket = url.host_str().ok_or_else(|| invalid_url("it names no bucket"))?;
    let has_extras = !url.username().is_empty() || url.password().is_some() || url.port().is_some();
    if has_extras || url.fragment().is_some() || !is_plain(bucket, b"%$") || url.path().contains(['&', '=']) {
        return Err(invalid_url("its form must be scheme://bucket/path?name=value&name=value"));
    }
    let prefix = Path::from_url_path(url.path()).map_err(|_| invalid_url("its path is malformed"))?;
    let mut parameters: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let is_implicit = check_parameters(provider, &mut parameters)?;
    // In this style the bucket is a part of the host name.
    if parameters.contains_key(HOSTED_STYLE) && !is_http(&format!("https://{bucket}.s3.amazonaws.com")) {
        return Err(invalid_url(format_args!("{HOSTED_STYLE} needs a bucket whose name can be a host name")));
    }
    let secrets = secrets(provider, &parameters);
    let name = format!("{}://{bucket}/{prefix}", url.scheme());
    let cas = parameters.remove("ca_file").map(|file| PrivateCas::read(&file, external_dir)).transpose()?;
    let objects = connect(provider, bucket, &parameters, is_implicit, cas.unwrap_or_default())
        .map_err(|error| cannot_connect(&name, &error, &secrets))?;
    Ok(Store::new(objects, prefix, name, secrets))
}

fn cannot_connect(name: &str, error: &Error, secrets: &[String]) -> SqlError {
    let cause = failure::without_secrets(failure::cause(error), secrets);
    match error {
        Error::Generic { store: "HTTP client", .. } => {
            SqlError::new(sqlstate::IO_ERROR, format!("could not set up a connection to \"{name}\": {cause}"))
                .with_hint(
                    "The node needs trusted CAs: install the package ca-certificates, or add ca_file to the URL.",
                )
        }
        // The JSON parser's message may quote a part of the key.
        Error::Generic { store: "GCS", .. } => {
            invalid_url(format_args!("the service account key for \"{name}\" is incomplete or malformed"))
        }
        _ => invalid_url(format_args!("the parameters for \"{name}\" are incomplete or malformed: {cause}")),
    }
}

/// Removes `auth`, and returns true if it asks for the node's own credentials.
fn check_parameters(provider: Provider, parameters: &mut BTreeMap<String, String>) -> SqlResult<bool> {
    let is_implicit = match parameters.remove("auth").as_deref() {
        Some("implicit") => true,
        Some(_) => return Err(invalid_url("the only value of auth is implicit")),
        None => false,
    };
    // The key of a service account can name an endpoint too.
    let endpoint = ["endpoint", "service_account_key"].into_iter().find(|name| parameters.contains_key(*name));
    if let Some(name) = endpoint.filter(|_| is_implicit) {
        return Err(invalid_url(format_args!("auth=implicit cannot be combined with {name}"))
            .with_hint("Add the credentials as parameters, or set the endpoint in the environment of the nodes."));
    }
    let (public, secret) = provider.parameters();
    let known = [public, secret, OF_CONNECTIONS].concat();
    if parameters.iter().any(|(name, value)| !known.contains(&name.as_str()) || value.is_empty()) {
        return Err(invalid_url("it has an unknown or empty parameter")
            .with_hint(format!("The parameters are auth, {}. Percent-encode their values.", known.join(", "))));
    }
    // The HTTP client panics on what cannot be a URL or a header.
    let is_malformed = |(name, value): (&String, &String)| match name.as_str() {
        "ca_file" => false,
        "service_account_key" => !is_service_account_key(value),
        "region" | "account_name" => !value.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'),
        _ => !value.bytes().all(|byte| byte.is_ascii_graphic()) || (name == "endpoint" && !is_http(value)),
    };
    if let Some((name, _)) = parameters.iter().find(|parameter| is_malformed(*parameter)) {
        return Err(invalid_url(format_args!("the value of {name} is malformed")));
    }
    if !is_implicit && !provider.credentials().iter().any(|name| parameters.contains_key(*name)) {
        return Err(invalid_url(format_args!("it has no {}", provider.credentials().join(" or ")))
            .with_hint("Add the credentials as parameters, or auth=implicit to use those of the nodes."));
    }
    if is_plain_http(parameters) && parameters.contains_key("ca_file") {
        return Err(invalid_url("ca_file needs an endpoint with https"));
    }
    check_encryption(parameters)?;
    Ok(is_implicit)
}

/// True for a JSON object whose endpoint, if it has one, is well formed. The library checks its other members.
fn is_service_account_key(text: &str) -> bool {
    let Ok(Value::Object(key)) = serde_json::from_str(text) else { return false };
    key.get("gcs_base_url").is_none_or(|endpoint| endpoint.is_null() || endpoint.as_str().is_some_and(is_http))
}

/// True for a valid HTTP endpoint. The library uses it as it is written, so it must not need the normalization that
/// `Url` does.
fn is_http(endpoint: &str) -> bool {
    let Some((scheme, rest)) = endpoint.split_once("://") else { return false };
    let host = rest.split('/').next().unwrap_or_default();
    ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        && is_plain(host, b":[]")
        && is_plain(rest, b":[]/%+=,@")
        && Url::parse(endpoint).is_ok()
}

/// True for a text of only unreserved characters (RFC 3986) and `others`, unless it is empty.
fn is_plain(text: &str, others: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || others.contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// The library would ignore a key that does not belong to the kind of encryption.
fn check_encryption(parameters: &BTreeMap<String, String>) -> SqlResult<()> {
    let allowed: &[&str] = match parameters.get(ENCRYPTION).map(String::as_str) {
        None | Some("AES256") => &[],
        Some("aws:kms" | "aws:kms:dsse") => &[KMS_KEY, BUCKET_KEY],
        Some("sse-c") => &[CUSTOMER_KEY],
        Some(_) => {
            return Err(invalid_url(format_args!("{ENCRYPTION} must be AES256, aws:kms, aws:kms:dsse or sse-c")));
        }
    };
    for (name, kind) in [(KMS_KEY, "aws:kms"), (BUCKET_KEY, "aws:kms"), (CUSTOMER_KEY, "sse-c")] {
        if parameters.contains_key(name) && !allowed.contains(&name) {
            return Err(invalid_url(format_args!("{name} needs {ENCRYPTION}={kind}")));
        }
    }
    Ok(())
}

fn is_plain_http(parameters: &BTreeMap<String, String>) -> bool {
    parameters.get("endpoint").is_some_and(|endpoint| endpoint.starts_with("http://"))
}

/// The secret values, plain and percent-encoded. A SAS token is a query string whose secret is its signature.
fn secrets(provider: Provider, parameters: &BTreeMap<String, String>) -> Vec<String> {
    let values = provider.parameters().1.iter().filter_map(|name| parameters.get(*name));
    let with_signatures = values.flat_map(|value| {
        std::iter::once(value.as_str()).chain(value.split(['?', '&']).filter_map(|pair| pair.strip_prefix("sig=")))
    });
    let spellings = |value: &str| [value.to_owned(), url::form_urlencoded::byte_serialize(value.as_bytes()).collect()];
    with_signatures.filter(|value| !value.is_empty()).flat_map(spellings).collect()
}

fn connect(
    provider: Provider,
    bucket: &str,
    parameters: &BTreeMap<String, String>,
    is_implicit: bool,
    cas: PrivateCas,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let _already_installed = rustls::crypto::ring::default_provider().install_default();
    // The three builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:ty, $with_bucket:ident) => {{
            let mut builder = if is_implicit { <$builder>::from_env() } else { <$builder>::new() };
            for (name, value) in parameters {
                builder = builder.with_config(name.parse()?, value);
            }
            if is_plain_http(parameters) {
                builder = builder.with_config("allow_http".parse()?, "true");
                builder = builder.with_config("disable_system_certificates".parse()?, "true");
            }
            let backoff = BackoffConfig { max_backoff: BACKOFF_MAX, ..BackoffConfig::default() };
            let retry = RetryConfig { retry_timeout: RETRY_TIMEOUT, max_retries: RETRIES_MAX, backoff };
            Ok(Arc::new(builder.$with_bucket(bucket).with_retry(retry).with_http_connector(cas).build()?))
        }};
    }
    match provider {
        Provider::S3 => build!(AmazonS3Builder, with_bucket_name),
        Provider::Gcs => build!(GoogleCloudStorageBuilder, with_bucket_name),
        Provider::Azure => build!(MicrosoftAzureBuilder, with_container_name),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    const LOOPBACK: &str = "endpoint=http://127.0.0.1:1";

    fn open_s3(parameters: &str) -> SqlResult<Store> {
        open(&format!("s3://bucket?access_key_id=tester&secret_access_key=SECRET&{parameters}"), None)
    }

    /// Makes a request to a server that responds with `status`. Returns the outcome and the request's headers.
    #[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "the test is the server")]
    async fn send(
        parameters: &str,
        status: u16,
        request: impl AsyncFnOnce(Store) -> SqlResult<()>,
    ) -> (SqlResult<()>, Vec<String>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let store = open_s3(&format!("endpoint=http://{}&{parameters}", listener.local_addr().unwrap())).unwrap();
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            write!(stream, "HTTP/1.1 {status} X\r\nETag: 1\r\nContent-Length: 0\r\n\r\n").unwrap();
            headers
        });
        (request(store).await, server.join().unwrap())
    }

    async fn put(parameters: &str, status: u16) -> (SqlResult<()>, Vec<String>) {
        send(parameters, status, async |store: Store| store.put("file", bytes::Bytes::new()).await).await
    }

    #[tokio::test]
    async fn a_request_has_the_form_that_the_url_asks_for() {
        for (parameters, expected) in [
            ("disable_bulk_delete=true", "DELETE /bucket/file HTTP/1.1"),
            ("disable_bulk_delete=true&virtual_hosted_style_request=true", "DELETE /file HTTP/1.1"),
        ] {
            let (deleted, headers) = send(parameters, 204, async |store: Store| store.delete("file").await).await;
            assert_eq!((deleted, headers[0].as_str()), (Ok(()), expected));
        }
    }

    #[tokio::test]
    async fn an_upload_asks_for_encryption_and_has_a_checksum() {
        let parameters = "server_side_encryption=aws:kms&sse_kms_key_id=alias/a&checksum_algorithm=sha256&timeout=5m";
        let (written, headers) = put(parameters, 200).await;
        written.unwrap();
        for expected in [
            "x-amz-server-side-encryption: aws:kms",
            "x-amz-server-side-encryption-aws-kms-key-id: alias/a",
            "x-amz-checksum-sha256: ",
        ] {
            assert!(headers.iter().any(|header| header.starts_with(expected)), "{expected}: {headers:?}");
        }
    }

    #[tokio::test]
    async fn an_outage_is_told_from_a_refusal() {
        for (status, is_outage) in [(400, false), (403, false), (429, true), (500, true), (501, false), (503, true)] {
            let error = put("timeout=5m", status).await.0.unwrap_err();
            assert_eq!(failure::is_outage(&error), is_outage, "{error}");
        }
        let unreachable = open_s3(LOOPBACK).unwrap();
        assert!(failure::is_outage(&unreachable.folders().await.unwrap_err()));
        assert!(failure::is_outage(&unreachable.exists("file").await.unwrap_err()));
        assert!(failure::is_outage(&unreachable.delete("file").await.unwrap_err()));
    }

    #[test]
    fn the_error_of_a_bad_parameter_has_its_cause() {
        for (parameters, cause) in [
            ("timeout=soon", "soon"),
            ("checksum_algorithm=md4", "md4"),
            ("disable_bulk_delete=perhaps", "perhaps"),
            ("server_side_encryption=yes", "must be AES256"),
            ("server_side_encryption=sse-c", "Missing customer key"),
            ("sse_kms_key_id=a", "needs server_side_encryption=aws:kms"),
            ("ca_file=ca.crt", "needs an endpoint with https"),
        ] {
            let error = open_s3(&format!("{LOOPBACK}&{parameters}")).err().unwrap();
            assert!(error.0.message.contains(cause), "{error}");
        }
    }

    #[test]
    fn the_name_of_a_destination_has_no_parameters() {
        let s3 = format!("s3://bucket/a/b?{LOOPBACK}&access_key_id=id&secret_access_key=SEC+RET&region=eu-west-1");
        let store = Store::of_url(&s3, None, false).unwrap();
        assert_eq!(store.name(), "s3://bucket/a/b");
        assert_eq!(store.without_secrets("SEC+RET SEC%2BRET".to_owned()), "*** ***");
        let azure = format!("az://container/a?{LOOPBACK}&account_name=me&access_key=U0VDUkVU");
        assert_eq!(Store::of_url(&azure, None, false).unwrap().name(), "az://container/a");
    }

    #[test]
    fn bad_urls_are_refused_without_being_quoted() {
        for url in [
            "s3://bucket/path",
            "s3://bucket/path?access_key_id=SECRET",
            "s3://bucket/path&secret_access_key=SECRET",
            "s3://id:SECRET@bucket/path",
            "s3://bucket/path?access_key_id=id&secret_access_key=a&SECRET",
            "s3://bucket/path?access_key_id=id%0A&secret_access_key=SECRET",
            "s3://bucket/path?access_key_id=id&secret_access_key=SECRET&endpoint=localhost",
            "s3://bucket/path?access_key_id=id&secret_access_key=SECRET&endpoint=http:/127.0.0.1:1",
            "s3://bucket/path?access_key_id=id&secret_access_key=SECRET&endpoint=http://127.0.0.1:1/<path>",
            "s3://`bucket`/path?access_key_id=id&secret_access_key=SECRET&endpoint=http://127.0.0.1:1",
            "gs://bucket/path?service_account_path=/SECRET",
            "gs://bucket/path?service_account_key=SECRET",
            "az://container/path?account_name=me",
        ] {
            let error = Store::of_url(url, None, false).err().unwrap_or_else(|| panic!("{url} was accepted"));
            assert!(!format!("{error:?}").contains("SECRET"), "{error:?}");
        }
    }

    #[test]
    fn the_endpoint_of_a_service_account_is_checked_in_any_spelling() {
        let check = |key: &str| {
            check_parameters(Provider::Gcs, &mut BTreeMap::from([("service_account_key".to_owned(), key.to_owned())]))
        };
        for key in [
            r#"{"gcs_b\u0061se_url": "no url"}"#,
            r#"{"a": "gcs_base_url", "http://127.0.0.1:1": 1, "gcs_base_url": "no url"}"#,
            r#"["key", "id", "email", "no url", true]"#,
        ] {
            assert!(check(key).is_err(), "{key}");
        }
        check(r#"{"gcs_base_url": "http:\/\/127.0.0.1:1"}"#).unwrap();
    }

    #[test]
    fn the_credentials_of_the_node_go_to_no_endpoint_of_a_url() {
        let (url, key) =
            (("endpoint", "http://127.0.0.1:1"), ("service_account_key", r#"{"gcs_base_url": "http://127.0.0.1:1"}"#));
        for (provider, (name, value)) in [(Provider::S3, url), (Provider::Azure, url), (Provider::Gcs, key)] {
            let mut parameters = BTreeMap::from([("auth".to_owned(), "implicit".to_owned())]);
            assert!(check_parameters(provider, &mut parameters.clone()).unwrap());
            parameters.insert(name.to_owned(), value.to_owned());
            assert_eq!(check_parameters(provider, &mut parameters).unwrap_err().state(), "22023");
        }
    }

    #[test]
    fn every_spelling_of_implicit_credentials_is_recognised() {
        for url in ["s3://b?auth=implicit", "gs://b/p?%61uth=%69mplicit", "az://b?auth=x&au\tth=implicit"] {
            assert!(asks_for_node_credentials(url), "{url}");
        }
        for url in ["s3://b?secret_access_key=implicit", "http://127.0.0.1:1/?auth=implicit", "file:a"] {
            assert!(!asks_for_node_credentials(url), "{url}");
        }
    }
}
