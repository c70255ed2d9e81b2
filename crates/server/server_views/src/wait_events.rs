//! `pg_wait_events`: the events that `pg_stat_activity` can show.

use system_views::Selection;
use system_views::row::row;
use types::Row;

const EVENTS: [(&str, &str, &str); 5] = [
    ("Client", "ClientRead", "Waiting for the client's next message"),
    ("IPC", "ResourceGroup", "Waiting for a slot of the session's resource group"),
    ("Lock", "advisory", "Waiting for an advisory lock"),
    ("Lock", "relation", "Waiting for a table lock"),
    ("Lock", "transactionid", "Waiting for the transaction that has locked a row"),
];

pub(crate) fn rows(selection: &Selection<'_>) -> Vec<Row> {
    let make = |(kind, name, description): (&str, &str, &str)| {
        row! { selection; type: kind, name: name, description: description }
    };
    EVENTS.into_iter().map(make).collect()
}
