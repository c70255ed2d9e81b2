//! LISTEN and NOTIFY between real nodes.

use crate::process::Node;
use crate::wire::{Wire, query};

#[test]
fn listeners_on_all_nodes_hear_the_order_of_the_commits() {
    const ROUNDS: usize = 20;
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = Node::start(&folder.path().join("1"), &[]);
    let second = Node::start(&folder.path().join("2"), &["--join", &first.rpc]);
    let addresses = [&first.sql, &second.sql];
    let mut listeners = addresses.map(|address| Wire::session(address));
    listeners[0].query("create table counter (id int primary key, n int); insert into counter values (1, 0)");
    for listener in &mut listeners {
        assert_eq!(listener.exchange(&[query("listen counted")]), "C:LISTEN Z:I");
    }
    // The row lock orders the commits, and each notification carries its rank in that order.
    let count = "with c as (update counter set n = n + 1 returning n) select pg_notify('counted', n::text) from c";
    std::thread::scope(|scope| {
        for address in addresses.into_iter().chain(addresses) {
            scope.spawn(move || {
                let mut wire = Wire::session(address);
                wire.query("set default_transaction_isolation = 'read committed'");
                for _ in 0..ROUNDS {
                    wire.query("begin; notify counted, 'rolled back'; rollback");
                    let replies = wire.query(count);
                    assert!(replies.errors.is_empty(), "{replies:?}");
                }
            });
        }
    });
    for listener in &mut listeners {
        for rank in 1..=4 * ROUNDS {
            assert_eq!(listener.summary(), format!("A:counted:{rank}"));
        }
    }
}
