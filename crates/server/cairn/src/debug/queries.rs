//! The queries whose results go into a debug bundle. A view that may show users' values is read by a list of columns, so
//! that a new column is left out until it is known to be safe.

use super::redact::{Redactor, key_name, sentence, statement};

pub struct Query {
    pub name: &'static str,
    pub sql: &'static str,
    pub redacted: &'static [(&'static str, Redactor)],
}

pub const OF_CLUSTER: &[Query] = &[
    Query { name: "version", sql: "SELECT version(), now()", redacted: &[] },
    Query { name: "nodes", sql: "SELECT * FROM cairn.nodes", redacted: &[] },
    Query {
        name: "ranges",
        sql: "SELECT range_id, table_name, index_name, leader, replicas, voters, size_bytes, keys, violation, missing, \
              lacking_voters, spans FROM cairn.ranges",
        redacted: &[],
    },
    Query {
        name: "placement_log",
        sql: "SELECT decided, decided_by, range_id, action, key_name, reason, failure FROM cairn.placement_log",
        redacted: &[("action", sentence), ("key_name", key_name), ("reason", sentence), ("failure", sentence)],
    },
    Query { name: "settings", sql: "SELECT name, setting, unit, source FROM pg_settings", redacted: &[] },
    Query { name: "resource_groups", sql: "SELECT * FROM cairn.resource_groups", redacted: &[] },
    Query { name: "databases", sql: "SELECT * FROM pg_stat_database", redacted: &[] },
    // The server keeps these two without constants.
    Query { name: "statements", sql: "SELECT * FROM cairn.statements ORDER BY total_ms DESC", redacted: &[] },
    Query { name: "statement_plans", sql: "SELECT * FROM cairn.statement_plans", redacted: &[] },
    Query {
        name: "sessions",
        // The last statement of any other session may have failed because it has a value in place of a name.
        sql: "SELECT node_id, session_id, user_name, database_name, application_name, state, \
              CASE WHEN state IN ('active', 'idle in transaction') THEN statement END AS statement, queryid, \
              statement_started, transaction_started, transaction_id, blocked_by, waiting_for FROM cairn.sessions",
        redacted: &[("statement", statement), ("waiting_for", key_name)],
    },
    Query {
        name: "locks",
        sql: "SELECT node_id, session_id, transaction_id, table_name, mode, granted, blocked_by, count(*) \
              FROM cairn.locks GROUP BY 1, 2, 3, 4, 5, 6, 7",
        redacted: &[],
    },
    Query {
        name: "jobs",
        sql: "SELECT job_id, kind, description, state, progress, node_id, created, finished, next_run, protected_until, \
              error IS NOT NULL AS has_error FROM cairn.jobs",
        redacted: &[("description", statement)],
    },
];

pub const OF_DATABASE: &[Query] = &[
    Query {
        name: "columns",
        sql: "SELECT table_schema, table_name, column_name, udt_name, is_nullable, column_default \
              FROM information_schema.columns WHERE table_schema NOT IN ('pg_catalog', 'information_schema') \
              ORDER BY table_schema, table_name, ordinal_position",
        redacted: &[("column_default", statement)],
    },
    Query {
        name: "constraints",
        sql: "SELECT conrelid::regclass::text AS relation, conname, pg_get_constraintdef(oid) AS definition \
              FROM pg_constraint WHERE conrelid <> 0",
        redacted: &[("definition", statement)],
    },
    Query {
        name: "indexes",
        sql: "SELECT *, pg_get_indexdef(indexrelid) AS definition FROM pg_stat_user_indexes",
        redacted: &[("definition", statement)],
    },
    Query { name: "tables", sql: "SELECT * FROM pg_stat_user_tables", redacted: &[] },
];
