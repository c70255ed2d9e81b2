//! Statements that say so when their effect differs from PostgreSQL's.

use std::sync::Arc;

use env::BoxFuture;
use keyspace::Span;
use peers::{ClusterView, NodeRow, RangeRow};
use sql::SqlResult;
use sql::session::Session;

use crate::support;

async fn notices(session: &mut Session, text: &str) -> Vec<String> {
    let answer = support::run(session, text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    answer.notices.iter().map(|notice| notice.error.0.message.clone()).collect()
}

/// A cluster that reports this many ranges.
struct Crowded(u64);

impl ClusterView for Crowded {
    fn nodes(&self) -> BoxFuture<'_, SqlResult<Vec<NodeRow>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn ranges(&self) -> BoxFuture<'_, SqlResult<Vec<RangeRow>>> {
        let row = |range| RangeRow {
            range,
            spans: Span::all().into(),
            leader: None,
            replicas: Vec::new(),
            voters: Vec::new(),
            missing: Vec::new(),
            lacking_voters: None,
            size_bytes: 0,
            keys: 0,
            violation: None,
        };
        Box::pin(std::future::ready(Ok((0..self.0).map(row).collect())))
    }

    fn version(&self) -> Option<u32> {
        Some(u32::MAX)
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_superuser_splits_beyond_the_limit_on_ranges() {
    for (ranges, role, is_split) in [(16_000, "ann", true), (16_400, "ann", false), (16_400, "root", true)] {
        let server = support::server(Vec::new()).await;
        server.register_cluster(Arc::new(Crowded(ranges)));
        let mut session = support::connect(&server).await;
        notices(&mut session, "CREATE ROLE ann; CREATE TABLE t (id int PRIMARY KEY); ALTER TABLE t OWNER TO ann").await;
        let warnings = notices(&mut session, &format!("SET ROLE {role}; ALTER TABLE t SPLIT AT VALUES (5)")).await;
        let is_refused = warnings.iter().any(|warning| warning.contains("only a superuser may add more"));
        assert_eq!(is_refused, !is_split, "{role} with {ranges} ranges: {warnings:?}");
    }
}
