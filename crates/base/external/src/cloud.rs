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
use object_store::{ObjectStore, RetryConfig};
use sqlstate::SqlResult;
use url::Url;

use crate::store::{Store, invalid_url};

/// How long a failing request is retried before the job fails.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRIES_MAX: usize = 100;

#[derive(Clone, Copy)]
enum Provider {
    S3,
    Gcs,
    Azure,
}

impl Provider {
    /// The parameters besides `auth`: the public ones, and the secret ones.
    fn parameters(self) -> (&'static [&'static str], &'static [&'static str]) {
        match self {
            Provider::S3 => (&["region", "endpoint"], &["access_key_id", "secret_access_key", "session_token"]),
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
pub(crate) fn open(url: &str) -> SqlResult<Store> {
    let provider = match url.split_once("://") {
        Some(("s3", _)) => Provider::S3,
        Some(("gs", _)) => Provider::Gcs,
        _ => Provider::Azure,
    };
    let url = parse(url)?;
    let bucket = url.host_str().ok_or_else(|| invalid_url("it names no bucket"))?;
    let has_extras = !url.username().is_empty() || url.password().is_some() || url.port().is_some();
    if has_extras || url.fragment().is_some() || bucket.contains(['&', '=']) || url.path().contains(['&', '=']) {
        return Err(invalid_url("its form must be scheme://bucket/path?name=value&name=value"));
    }
    let prefix = Path::from_url_path(url.path()).map_err(|_| invalid_url("its path is malformed"))?;
    let mut parameters: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let is_implicit = check_parameters(provider, &mut parameters)?;
    let secrets = secrets(provider, &parameters);
    let name = format!("{}://{bucket}/{prefix}", url.scheme());
    // The library's message may quote a malformed key.
    let objects = connect(provider, bucket, &parameters, is_implicit)
        .map_err(|_| invalid_url(format_args!("the parameters for \"{name}\" are incomplete or malformed")))?;
    Ok(Store::new(objects, prefix, name, secrets))
}

/// Removes `auth`, and returns true if it asks for the node's own credentials.
fn check_parameters(provider: Provider, parameters: &mut BTreeMap<String, String>) -> SqlResult<bool> {
    let is_implicit = match parameters.remove("auth").as_deref() {
        Some("implicit") => true,
        Some(_) => return Err(invalid_url("the only value of auth is implicit")),
        None => false,
    };
    if is_implicit && parameters.contains_key("endpoint") {
        return Err(invalid_url("auth=implicit cannot be combined with endpoint")
            .with_hint("Add the credentials as parameters, or set the endpoint in the environment of the nodes."));
    }
    let (public, secret) = provider.parameters();
    let known = [public, secret].concat();
    if parameters.iter().any(|(name, value)| !known.contains(&name.as_str()) || value.is_empty()) {
        return Err(invalid_url("it has an unknown or empty parameter")
            .with_hint(format!("The parameters are auth, {}. Percent-encode their values.", known.join(", "))));
    }
    // The HTTP client panics on what cannot be a URL or a header.
    let is_http = |endpoint: &str| {
        let parsed = Url::parse(endpoint).ok().filter(|url| url.username().is_empty() && url.query().is_none());
        parsed.is_some_and(|url| matches!(url.scheme(), "http" | "https"))
    };
    let is_malformed = |(name, value): (&String, &String)| match name.as_str() {
        "service_account_key" => false,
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
    Ok(is_implicit)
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
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let _already_installed = rustls::crypto::ring::default_provider().install_default();
    let is_plain_http = parameters.get("endpoint").is_some_and(|endpoint| endpoint.starts_with("http://"));
    // The three builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:ty, $with_bucket:ident) => {{
            let mut builder = if is_implicit { <$builder>::from_env() } else { <$builder>::new() };
            for (name, value) in parameters {
                builder = builder.with_config(name.parse()?, value);
            }
            if is_plain_http {
                builder = builder.with_config("allow_http".parse()?, "true");
            }
            let retry =
                RetryConfig { retry_timeout: RETRY_TIMEOUT, max_retries: RETRIES_MAX, ..RetryConfig::default() };
            Ok(Arc::new(builder.$with_bucket(bucket).with_retry(retry).build()?))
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
    use super::*;

    const LOOPBACK: &str = "endpoint=http://127.0.0.1:1";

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
            "gs://bucket/path?service_account_path=/SECRET",
            "gs://bucket/path?service_account_key=SECRET",
            "az://container/path?account_name=me",
        ] {
            let error = Store::of_url(url, None, false).err().unwrap_or_else(|| panic!("{url} was accepted"));
            assert!(!format!("{error:?}").contains("SECRET"), "{error:?}");
        }
    }

    #[test]
    fn the_credentials_of_the_node_go_to_no_endpoint_of_a_url() {
        for provider in [Provider::S3, Provider::Azure] {
            let mut parameters = BTreeMap::from([("auth".to_owned(), "implicit".to_owned())]);
            assert!(check_parameters(provider, &mut parameters.clone()).unwrap());
            parameters.insert("endpoint".to_owned(), "http://127.0.0.1:1".to_owned());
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
