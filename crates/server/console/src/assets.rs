//! Serves the files of `assets/`, which are compiled into the binary as they are.

use std::io::Write;
use std::sync::LazyLock;

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::access::header_text;
use crate::{Client, Console};

/// Scripts and styles come from the node alone, and no string can become markup or code.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal,)+) => { &[$(($name, include_str!(concat!("../assets/", $name)))),+] };
}

const FILES: &[(&str, &str)] = files![
    "api.js",
    "app.js",
    "chart.js",
    "console.css",
    "dom.js",
    "editor/catalog.js",
    "editor/completion.js",
    "editor/editor.css",
    "editor/export.js",
    "editor/history.js",
    "editor/input.js",
    "editor/lexer.js",
    "editor/plan.js",
    "editor/results.js",
    "editor/sidebar.js",
    "editor/tables.js",
    "editor/theme.js",
    "editor/workspace.js",
    "format.js",
    "health.js",
    "icon.svg",
    "index.html",
    "load.js",
    "login.js",
    "pages/branches.js",
    "pages/editor.js",
    "pages/errors.js",
    "pages/events.js",
    "pages/heatmap.js",
    "pages/jobs.js",
    "pages/nodes.js",
    "pages/overview.js",
    "pages/ranges.js",
    "pages/sessions.js",
    "pages/statements.js",
    "pages/tables.js",
    "pages/tenants.js",
    "period.js",
    "regions.js",
    "route.js",
    "table.js",
    "vendor/codemirror.js",
    "widgets.js",
];

/// In the order of [`FILES`].
static COMPRESSED: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| FILES.iter().map(|(_, text)| gzip(text)).collect());

pub(crate) fn routes() -> Router<Console> {
    let asset = |Path(name): Path<String>, headers: HeaderMap| async move { file(&name, &headers) };
    Router::new().route("/", get(index)).route("/assets/{*name}", get(asset))
}

async fn index(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    headers: HeaderMap,
) -> Response {
    if console.security.is_secure() && client.tls.is_none() {
        return Redirect::temporary(&format!("https://{}/", header_text(&headers, header::HOST))).into_response();
    }
    file("index.html", &headers)
}

fn file(name: &str, request: &HeaderMap) -> Response {
    let Some(at) = FILES.iter().position(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade the browser must not mix files of two versions.
        (header::CACHE_CONTROL, "no-cache"),
        (header::VARY, "accept-encoding"),
    ];
    if header_text(request, header::ACCEPT_ENCODING).split(',').any(|coding| coding.trim() == "gzip") {
        (headers, [(header::CONTENT_ENCODING, "gzip")], COMPRESSED[at].as_slice()).into_response()
    } else {
        (headers, FILES[at].1).into_response()
    }
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish()).expect("writing to memory does not fail")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the SQL editor loads CodeMirror.
    #[test]
    fn the_console_is_under_100_kb_compressed_and_codemirror_under_150() {
        let bytes = |is_vendored: bool| -> usize {
            let files = FILES.iter().zip(COMPRESSED.iter());
            files.filter(|((name, _), _)| name.starts_with("vendor/") == is_vendored).map(|(_, gzip)| gzip.len()).sum()
        };
        assert!(bytes(false) < 100_000, "{}", bytes(false));
        assert!(bytes(true) < 150_000, "{}", bytes(true));
    }

    #[test]
    fn every_file_is_served() {
        for folder in ["", "editor/", "pages/"] {
            let entries = std::fs::read_dir(format!("assets/{folder}")).unwrap().map(Result::unwrap);
            for entry in entries.filter(|entry| entry.path().is_file()) {
                let name = format!("{folder}{}", entry.file_name().display());
                assert!(FILES.iter().any(|(known, _)| *known == name), "add {name} to FILES");
            }
        }
    }
}
