//! Finds the stored values of text search that Cairn's queries may fail to match.
//!
//! A `tsvector` holds stems, and each version of Snowball stems some words in its own way. Cairn copies such a value as it is, but
//! stems the words of a query itself. A value does not tell its language, so a sample of the rows must show that a configuration which
//! is the same on both sides gives their lexemes.

use super::difference::Difference;
use super::source::RELATIONS;
use crate::peer::Peer;
use crate::verb::Failure;

const SAMPLE_ROWS: u32 = 200;

/// A longer text could exceed the size of a `tsvector`.
const DOCUMENT_CHARS_MAX: u32 = 100_000;

/// The languages in which Cairn's stems are those of PostgreSQL 13 to 18.
const ALWAYS_EQUAL: &str = "simple arabic armenian basque catalan danish dutch greek hindi hungarian indonesian irish italian \
    lithuanian nepali norwegian portuguese serbian spanish tamil turkish yiddish";

/// The languages whose stems PostgreSQL 18 has changed. Those of Finnish, French and Russian differ in all versions if an
/// earlier release has created the target database.
const EQUAL_BEFORE_18: &str = "english german romanian swedish";

/// A difference for each column whose stems may not be Cairn's. Cairn computes generated columns and materialized views itself.
pub async fn differences(source: &Peer) -> Result<Vec<Difference>, Failure> {
    let query = format!(
        "WITH RECURSIVE stemmed (ty) AS (
             VALUES ('tsvector'::regtype::oid), ('tsquery'::regtype::oid)
             UNION SELECT oid FROM pg_type JOIN stemmed ON ty IN (typelem, typbasetype))
         SELECT sql_name, c.oid::regclass, quote_ident(attname), atttypid = 'tsvector'::regtype,
             array_to_string(ARRAY(SELECT format('t.%I::text', attname) FROM pg_attribute WHERE attrelid = c.oid
                 AND attnum > 0 AND NOT attisdropped AND atttypid NOT IN (TABLE stemmed) ORDER BY attnum), ', ')
         FROM {RELATIONS} JOIN pg_attribute a ON attrelid = c.oid JOIN stemmed ON ty = atttypid
         WHERE relkind = 'r' AND coalesce(to_jsonb(a)->>'attgenerated', '') = ''
             AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)
         ORDER BY 1, 3"
    );
    let mut differences = Vec::new();
    for [table, name, column, is_vector, other_columns] in source.rows(&query).await? {
        // The other columns of a row are the only evidence, and they explain neither a query nor an array.
        let is_explained = if is_vector == "t" { is_explained() } else { "false".to_owned() };
        let query = format!(
            "SET LOCAL client_min_messages = error;
             SELECT EXISTS (SELECT FROM (
                 SELECT t.{column} AS stored,
                     left(array_to_string(ARRAY[{other_columns}]::text[], ' '), {DOCUMENT_CHARS_MAX}) AS document
                 FROM ONLY {table} t WHERE t.{column} IS NOT NULL LIMIT {SAMPLE_ROWS}
             ) sample WHERE NOT {is_explained})"
        );
        if source.value(&query).await? == "t" {
            let wanted = "queries match the stored stems".to_owned();
            let present = "some words may have other stems, so compute the column again after the cut-over".to_owned();
            differences.push(Difference::of_property(format!("STEMS {name}.{column}"), Some(wanted), Some(present)));
        }
    }
    Ok(differences)
}

/// The condition that a configuration with equal stems finds all lexemes of `stored` in `document`.
fn is_explained() -> String {
    format!(
        "EXISTS (SELECT FROM pg_ts_config WHERE cfgnamespace = 'pg_catalog'::regnamespace
             AND (cfgname = ANY (string_to_array('{ALWAYS_EQUAL}', ' '))
                 OR cfgname = ANY (string_to_array('{EQUAL_BEFORE_18}', ' '))
                     AND current_setting('server_version_num')::int < 180000)
             AND tsvector_to_array(stored) <@ tsvector_to_array(to_tsvector(oid::regconfig, document)))"
    )
}
