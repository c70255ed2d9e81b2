//! Which transactions pass through load control.

use keyspace::NodeId;
use txn::fake::{self, Fake};

use crate::support::{connect, run, server_of};

#[tokio::test(start_paused = true)]
async fn only_serializable_blocks_that_may_write_are_admitted() {
    let env = fake::env();
    let client = Fake::new(env.clone(), 1, []).client(NodeId(1));
    let mut session = connect(&server_of(env, client.clone()).await).await;
    run(&mut session, "CREATE TABLE t (a int PRIMARY KEY)").await.unwrap();
    for (begin, admitted) in [("BEGIN", 1), ("BEGIN READ ONLY", 0), ("BEGIN ISOLATION LEVEL READ COMMITTED", 0)] {
        for end in ["COMMIT", "ROLLBACK"] {
            run(&mut session, begin).await.unwrap();
            run(&mut session, "SELECT a FROM t WHERE a = 1").await.unwrap();
            assert_eq!(client.admitted_blocks(), admitted, "{begin}");
            run(&mut session, end).await.unwrap();
            assert_eq!(client.admitted_blocks(), 0, "{begin}, {end}");
        }
    }
}
