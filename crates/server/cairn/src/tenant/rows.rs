//! Finds the rows of one tenant: a condition for each member table, and the foreign keys that concern those tables.

use postgres_protocol::escape::escape_literal;

use crate::peer::Peer;
use crate::verb::Failure;

/// The tenant table comes first.
const MEMBERS: &str = "SELECT table_id::regclass, quote_ident(home_column), is_direct, table_id = tenant_table_id
    FROM cairn.tenant_members GROUP BY table_id, home_column, is_direct, tenant_table_id
    ORDER BY table_id <> tenant_table_id, table_id";

const FOREIGN_KEYS: &str = "
    SELECT quote_ident(conname), conrelid::regclass, confrelid::regclass, own, referenced, convalidated, has_home
    FROM pg_constraint, LATERAL (
        SELECT string_agg(quote_ident(child.attname), ', ' ORDER BY at),
            string_agg(quote_ident(parent.attname), ', ' ORDER BY at),
            bool_or((conrelid, child.attname::text) IN (SELECT table_id, home_column FROM cairn.tenant_members))
        FROM unnest(conkey, confkey) WITH ORDINALITY pair (own, referenced, at)
        JOIN pg_attribute child ON child.attrelid = conrelid AND child.attnum = own
        JOIN pg_attribute parent ON parent.attrelid = confrelid AND parent.attnum = referenced
    ) columns (own, referenced, has_home)
    WHERE contype = 'f' AND conparentid = 0
        AND ARRAY[conrelid, confrelid] && ARRAY(SELECT table_id FROM cairn.tenant_members)
    ORDER BY oid";

/// The columns that COPY takes, without and with their types.
const COLUMNS: &str = "
    SELECT attrelid::regclass, string_agg(quote_ident(attname), ', ' ORDER BY attname),
        string_agg(quote_ident(attname) || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attname)
    FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid
    WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped AND attgenerated = '' GROUP BY attrelid";

/// The application's functions and operators are found as usual, once the catalog has been read.
const APPLICATION_PATH: &str = "SET LOCAL search_path = DEFAULT";

/// All names are SQL text.
pub struct TenantRows {
    id: String,
    /// The tenant table is the first, and each member follows the one that its condition reads.
    pub members: Vec<Member>,
    pub foreign_keys: Vec<ForeignKey>,
}

pub struct Member {
    pub table: String,
    pub columns: String,
    typed_columns: String,
    /// It holds for the tenant's rows.
    pub condition: String,
}

pub struct ForeignKey {
    pub name: String,
    pub child: String,
    pub parent: String,
    pub columns: String,
    pub referenced: String,
    pub is_validated: bool,
    has_home: bool,
}

impl TenantRows {
    /// `peer` must be in a transaction.
    pub async fn find(peer: &Peer, id: &str) -> Result<TenantRows, Failure> {
        let mut pending: Vec<[String; 4]> = peer.rows(MEMBERS).await?;
        if pending.first().is_none_or(|[.., is_tenant_table]| is_tenant_table != "t") {
            return Err(Failure::new("the database has no tenant table; declare one with CALL cairn.set_tenant_table"));
        }
        // A restored copy of the tenant table, or of a member from another database, has not been declared here.
        if peer.value("SELECT count(DISTINCT tenant_table_id) FROM cairn.tenant_members").await? != "1" {
            return Err(Failure::new("restored tables have other tenants; repeat CALL cairn.set_tenant_table"));
        }
        let foreign_key =
            |[name, child, parent, columns, referenced, is_validated, has_home]: [String; 7]| ForeignKey {
                name,
                child,
                parent,
                columns,
                referenced,
                is_validated: is_validated == "t",
                has_home: has_home == "t",
            };
        let foreign_keys = peer.rows(FOREIGN_KEYS).await?.into_iter().map(foreign_key).collect();
        let mut rows = TenantRows { id: id.to_owned(), members: Vec::new(), foreign_keys };
        let columns: Vec<[String; 3]> = peer.rows(COLUMNS).await?;
        while let Some([unreached, ..]) = pending.first() {
            let condition_of = |(at, [table, home, is_direct, _]): (usize, &[String; 4])| match &is_direct[..] {
                "t" => Some((at, format!("{home} = {}", escape_literal(id)))),
                _ => Some((at, rows.condition_through_parent(table)?)),
            };
            let lost =
                || format!("no foreign key leads from {unreached} to its tenants; repeat CALL cairn.set_tenant_table");
            let (at, condition) = pending.iter().enumerate().find_map(condition_of).ok_or_else(|| Failure(lost()))?;
            let [table, ..] = pending.remove(at);
            let found = columns.iter().find(|[name, ..]| *name == table).cloned();
            let [_, columns, typed_columns] = found.ok_or_else(|| Failure(format!("{table} has no column to copy")))?;
            rows.members.push(Member { table, columns, typed_columns, condition });
        }
        peer.run(APPLICATION_PATH).await.map(|()| rows)
    }

    fn condition_through_parent(&self, table: &str) -> Option<String> {
        let mut keys = self.foreign_keys.iter().filter(|key| key.child == table && key.has_home);
        keys.find_map(|key| self.references_tenant(key))
    }

    pub fn member(&self, table: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.table == table)
    }

    /// The condition for the children of the tenant's rows. `None` if the parent is no member.
    pub fn references_tenant(&self, key: &ForeignKey) -> Option<String> {
        let Member { table, condition, .. } = self.member(&key.parent)?;
        Some(format!("({}) IN (SELECT {} FROM {table} WHERE {condition})", key.columns, key.referenced))
    }

    pub async fn require_tenant(&self, peer: &Peer) -> Result<(), Failure> {
        let Member { table, condition, .. } = &self.members[0];
        if peer.column(&format!("SELECT 1 FROM {table} WHERE {condition}")).await?.is_empty() {
            return Err(Failure(format!("{}: {table} has no tenant {}", peer.name, self.id)));
        }
        Ok(())
    }

    /// Prepares the transaction of another database or time to supply the rows. It need not have declared its tenants.
    pub async fn prepare_source(&self, source: &Peer) -> Result<(), Failure> {
        let columns: Vec<[String; 3]> = source.rows(COLUMNS).await?;
        for Member { table, typed_columns, .. } in &self.members {
            if !columns.iter().any(|[name, _, typed]| name == table && typed == typed_columns) {
                return Err(Failure(format!(
                    "{table} had other columns or did not exist then; migrate a branch of that time, and name it with --from"
                )));
            }
        }
        source.run(APPLICATION_PATH).await?;
        self.require_tenant(source).await
    }
}

impl Member {
    pub fn copy_out(&self) -> String {
        format!("COPY (SELECT {} FROM {} WHERE {}) TO STDOUT", self.columns, self.table, self.condition)
    }

    pub fn copy_in(&self) -> String {
        format!("COPY {} ({}) FROM STDIN", self.table, self.columns)
    }
}
