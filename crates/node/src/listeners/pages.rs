//! The node's side of the HTTP port: the contents of the pages, and the check of a login.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use console::{Credentials, Denial};
use env::{BoxFuture, Env};
use security::{Login, Method, Security};

use crate::Node;

/// After this time a login is checked against the cached catalog, so that the pages work without a quorum.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(1);

const NO_CLUSTER: &str = "the node is looking for its cluster";
const NO_ROLES: &str = "the node has not reached a quorum since it started, so it accepts only a node's certificate";

pub struct Pages {
    pub env: Env,
    pub security: Arc<Security>,
    /// Empty until the process has found its cluster.
    pub node: OnceLock<Node>,
}

impl console::Source for Pages {
    fn ready(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.node.get().ok_or(NO_CLUSTER)?.health().await })
    }

    fn status(&self) -> BoxFuture<'_, serde_json::Value> {
        Box::pin(async {
            let mut status = match self.node.get() {
                Some(node) => node.status().await,
                None => serde_json::json!({
                    "summary": format!("Not ready: {NO_CLUSTER}."),
                    "has_quorum": false,
                    "nodes": [],
                    "ranges": [],
                }),
            };
            status["warnings"] = self.warnings().into();
            status
        })
    }

    fn metrics(&self) -> String {
        self.env.metrics().render()
    }

    fn log_in(&self, credentials: Credentials) -> BoxFuture<'_, Result<(), Denial>> {
        Box::pin(async move {
            let outcome = self.check(&credentials).await;
            let (user, address) = (&credentials.user, tracing::field::display(credentials.address));
            match outcome.as_ref().map_err(Denial::reason) {
                Ok(()) => tracing::info!(target: "audit", event = "login", port = "http", user, address, "logged in"),
                Err(reason) => {
                    let event = "login_failed";
                    tracing::warn!(target: "audit", event, port = "http", user, address, reason, "a login failed");
                }
            }
            outcome
        })
    }
}

impl Pages {
    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.security.warnings();
        let catalog = self.node.get().and_then(|node| node.sql().catalogs().newest());
        if let count @ 1.. = catalog.map_or(0, |catalog| catalog.legacy_objects().count()) {
            let advice = "see docs/guide/privileges.md#objects-of-earlier-releases";
            warnings.push(format!("Objects of an earlier release that are open to every role: {count}; {advice}."));
        }
        warnings
    }

    async fn check(&self, credentials: &Credentials) -> Result<(), Denial> {
        let Credentials { user, password, certificate_name, address } = credentials;
        let no_roles = || Denial::Unavailable(NO_ROLES.into());
        let server = self.node.get().ok_or_else(no_roles)?.sql();
        let current = self.env.timeout(CATALOG_TIMEOUT, server.account(user)).await.and_then(Result::ok);
        let account = current.or_else(|| server.cached_account(user)).ok_or_else(no_roles)?;
        let login = Login {
            user,
            database: None,
            groups: &account.groups,
            address: Some(address.ip()),
            is_tls: true,
            certificate_name: certificate_name.as_deref(),
        };
        let method = self.security.method_for(&login).map_err(|why| Denial::Forbidden(why.to_string()))?;
        if method != Method::Certificate {
            let password = password.clone().ok_or_else(|| Denial::Unauthenticated("a password is required".into()))?;
            let credential = account.credential.filter(|credential| !credential.is_expired);
            let verifier = credential.and_then(|credential| credential.verifier);
            let matches = self.env.blocking(move || pgfront::password_matches(verifier, &password)).await;
            self.security.throttle().delay(login.address, user, matches).await;
            if !matches {
                return Err(Denial::Unauthenticated(format!("password authentication failed for user \"{user}\"")));
            }
        }
        if !account.may_monitor {
            return Err(Denial::Forbidden("this page requires a superuser or a member of pg_monitor".into()));
        }
        Ok(())
    }
}
