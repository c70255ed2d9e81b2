//! Exports return the history of a span, across pages and ranges (protocol.md, rule 41).

use keyspace::{RangeId, Span, Timestamp};
use rpc::range::{ExportRequest, RangeBody, RangeReply, RecordOp};
use rpc::{KvError, KvResult};

use crate::cluster::{Client, Cluster, text, writes};

/// Each version as `key=value`, or as `key` alone for a deletion.
async fn export(client: &Client, after: Option<Timestamp>, at: Timestamp) -> KvResult<Vec<String>> {
    let (mut next, mut found) = (Some(ExportRequest::new(Span::new("b".into(), "y".into()), after, at)), Vec::new());
    while let Some(request) = next {
        let start = request.span.start.clone();
        let RangeReply::Exported(page) = client.0.ask(&start, RangeBody::Export(request)).await? else {
            panic!("another kind of response")
        };
        for version in page.versions {
            let value = version.value.map_or(String::new(), |value| format!("={}", text(&value)));
            found.push(text(&version.key) + &value);
        }
        next = page.resume;
    }
    Ok(found)
}

async fn two_ranges(page_bytes: usize) -> Cluster {
    let cluster = Cluster::new(1, 3, |knobs| knobs.scan_page_bytes = page_bytes);
    let spans = [(2, Span::new("a".into(), "m".into())), (3, Span::new("m".into(), "z".into()))];
    cluster.bootstrap_ranges(3, &spans).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn an_export_has_exactly_the_versions_between_its_timestamps() {
    for page_bytes in [1, 1 << 20] {
        let cluster = two_ranges(page_bytes).await;
        let client = cluster.client();
        for key in ["a", "b", "c", "d", "n", "y"] {
            client.put(key, "1").await.unwrap();
        }
        let after = client.0.now();
        for (key, value) in [("b", Some("2")), ("b", Some("3")), ("c", None), ("n", Some("2")), ("y", Some("2"))] {
            client.commit(client.0.txn(), client.0.now(), &[(key, value)]).await.unwrap();
        }
        let at = client.0.now();
        client.put("b", "4").await.unwrap();
        assert_eq!(export(&client, Some(after), at).await.unwrap(), ["b=3", "b=2", "c", "n=2"]);
        assert_eq!(export(&client, None, at).await.unwrap(), ["b=3", "d=1", "n=2"]);

        let leader = cluster.store(cluster.leader("b").await);
        leader.collect_garbage(RangeId(2), after, &Default::default()).await.unwrap();
        assert_eq!(export(&client, Some(after), at).await.unwrap().len(), 4);
        let too_old = export(&client, Some(after.before()), at).await;
        assert!(matches!(too_old, Err(KvError::BelowGcThreshold { .. })), "{too_old:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_resolves_intents_and_pushes_later_writers() {
    let cluster = two_ranges(1 << 20).await;
    let client = cluster.client();
    client.put("a", "1").await.unwrap();
    let (txn, late) = (client.0.txn(), client.0.txn());
    client.prewrite(writes(txn, txn.start(), &[("c", Some("1"))]), "c", None).await.unwrap();
    client.record(txn, "c", RecordOp::Commit { at: txn.start(), attempt: 1 }).await.unwrap();
    assert_eq!(export(&client, Some(Timestamp::ZERO), client.0.now()).await.unwrap(), ["c=1"]);
    let pushed = client.commit_at(late, late.start(), &[("d", Some("1"))]).await;
    assert!(matches!(pushed, Err(KvError::Pushed { .. })), "{pushed:?}");
}
