//! Which transactions pass through load control.

use crate::support::{connect, run, server};

#[tokio::test(start_paused = true)]
async fn only_serializable_blocks_that_may_write_are_admitted() {
    let server = server(Vec::new()).await;
    let (mut session, client) = (connect(&server).await, server.catalogs().client());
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
