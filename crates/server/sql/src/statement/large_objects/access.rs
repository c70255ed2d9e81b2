//! The large objects of the session's database, as its current role may use them.

use catalog::{AclClass, DescriptorKind, LargeObject, PUBLIC_ROLE, Principal, Privileges, builtin};
use catalog_store::rows::descriptor_key;
use executor::Context;
use executor::large_objects::{LargeObjects, LockedObject, SIZE_MAX, no_such_object};
use functions::FunctionEntry;
use session_functions::{Call, Functions, read_only_error};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, LockWait, TxnOptions};
use types::Oid;

use crate::statement::StatementContext;
use crate::statement::open_objects::OpenObjects;

/// One call of a function.
pub(super) struct Access<'a> {
    pub cx: &'a StatementContext,
    pub ctx: &'a Context,
    pub function: &'static FunctionEntry,
    /// It shows all the transaction's writes. A function that reads a whole object sees only those before its statement.
    pub store: LargeObjects<'a>,
}

impl<'a> Access<'a> {
    pub fn of(call: &Call<'a, StatementContext>) -> SqlResult<Access<'a>> {
        let Call { session: cx, ctx, function, .. } = *call;
        let (database, snapshot) = (cx.state().database.oid, ctx.snapshot().with_own_writes());
        Ok(Access { cx, ctx, function, store: LargeObjects::of(&ctx.shared.catalog, database, ctx.txn(), snapshot)? })
    }

    /// For a function that reads a whole object.
    pub fn at_start(call: &Call<'a, StatementContext>) -> SqlResult<Access<'a>> {
        Access::of(call).map(|access| Access { store: access.store.at(call.ctx.snapshot()), ..access })
    }

    pub fn principal(&self) -> Principal<'a> {
        self.ctx.shared.catalog.principal(self.cx.state().database.oid, self.cx.state().role().oid)
    }

    pub fn functions(&self) -> Functions {
        Functions::new(self.cx.server().clone(), self.cx.session.state.clone(), self.ctx.shared.catalog.clone())
    }

    pub fn is_unchecked(&self) -> bool {
        self.cx.state().settings(|settings| settings.show("lo_compat_privileges")).is_ok_and(|value| value == "on")
    }

    pub fn descriptors<T>(&self, work: impl FnOnce(&mut OpenObjects) -> T) -> T {
        self.cx.session.block(|block| work(&mut block.large_objects)).expect("a transaction is part of a block")
    }

    pub fn require_read_write(&self) -> SqlResult<()> {
        if !self.cx.session.block_is(|block| block.modes.read_only) {
            return Ok(());
        }
        let name = self.function.name;
        Err(read_only_error(&format!("{name}({})", if name == "lo_open" { "INV_WRITE" } else { "" })))
    }

    /// The metadata of an object on which the role has all these privileges.
    pub async fn find(&self, oid: Oid, privileges: Privileges) -> SqlResult<LargeObject> {
        let metadata = self.store.find(oid).await?.ok_or_else(|| no_such_object(oid))?;
        let principal = self.principal();
        if principal.is_superuser() {
            return Ok(metadata);
        }
        let mut is_granted = principal.granted_by(&metadata.items()).0.contains(privileges);
        // As for a table, a read of the past also needs today's grant, and only the owner can read what has been removed.
        if is_granted && self.ctx.txn().is_historic() {
            is_granted = match Box::pin(self.find_latest(oid)).await? {
                Some(latest) => principal.granted_by(&latest.items()).0.contains(privileges),
                None => principal.has_privileges_of(metadata.owner),
            };
        }
        if is_granted || self.is_unchecked() {
            return Ok(metadata);
        }
        Err(SqlError::permission_denied(format!("permission denied for large object {}", oid.0)))
    }

    async fn find_latest(&self, oid: Oid) -> SqlResult<Option<LargeObject>> {
        let txn = self.cx.server().config.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let store = LargeObjects::of(&self.ctx.shared.catalog, self.cx.state().database.oid, &txn, txn.snapshot())?;
        let found = store.find(oid).await?;
        txn.commit().await?;
        Ok(found)
    }

    /// For OID 0 it chooses one at random. That spreads new objects over the ranges, and leaves the catalog's OIDs alone.
    pub async fn create(&self, wanted: Oid) -> SqlResult<LockedObject<'a>> {
        self.require_read_write()?;
        let owner = self.cx.state().role().oid;
        self.keep_role(owner).await?;
        let (catalog, database) = (&self.ctx.shared.catalog, self.cx.state().database.oid);
        let acl = catalog.acl_of_new_object(database, AclClass::LargeObject, owner, None).unwrap_or_default();
        for item in acl.items.as_deref().unwrap_or_default() {
            self.keep_role(item.grantee).await?;
        }
        if wanted != Oid(0) {
            return self.store.create(wanted, owner, acl).await?.ok_or_else(|| duplicate(wanted));
        }
        // Some drivers read an OID as a signed number.
        let choices = u64::from(i32::MAX.unsigned_abs() - catalog::FIRST_USER_OID);
        loop {
            self.ctx.step().await?;
            let oid = Oid(catalog::FIRST_USER_OID + self.ctx.shared.env.random_below(choices) as u32);
            if let Some(object) = self.store.create(oid, owner, acl.clone()).await? {
                return Ok(object);
            }
        }
    }

    /// Makes DROP ROLE wait for this transaction, and then find the new object.
    async fn keep_role(&self, role: Oid) -> SqlResult<()> {
        let keys = self.ctx.txn().locks().unlocked_among(&[descriptor_key(DescriptorKind::Role, role)]);
        if role == builtin::ROOT || role == PUBLIC_ROLE || builtin::roles::by_oid(role).is_some() || keys.is_empty() {
            return Ok(());
        }
        let lock = LockSpec { mode: LockMode::KeyShare, wait: LockWait::Block { timeout: None }, absent_too: false };
        match self.ctx.txn().reads().get_latest(self.ctx.snapshot().with_own_writes(), &keys, Some(lock)).await?.pop() {
            Some(Some(_)) => Ok(()),
            _ => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role {} was concurrently dropped", role.0))),
        }
    }

    pub async fn unlink(&self, oid: Oid) -> SqlResult<()> {
        self.require_read_write()?;
        let owner = self.find(oid, Privileges::NONE).await?.owner;
        if !self.principal().has_privileges_of(owner) && !self.is_unchecked() {
            return Err(SqlError::permission_denied(format!("must be owner of large object {}", oid.0)));
        }
        self.descriptors(|open| open.close_object(oid));
        self.store.lock(oid).await?.unlink().await
    }
}

fn duplicate(oid: Oid) -> SqlError {
    const INDEX: &str = "pg_largeobject_metadata_oid_index";
    SqlError::new(sqlstate::UNIQUE_VIOLATION, format!("duplicate key value violates unique constraint \"{INDEX}\""))
        .with_detail(format!("Key (oid)=({}) already exists.", oid.0))
        .on_table("pg_catalog", "pg_largeobject_metadata")
        .on_constraint(INDEX)
}

pub(super) fn seek_target(offset: i64) -> SqlResult<u64> {
    checked_offset(offset, "seek")
}

pub(super) fn checked_offset(offset: i64, purpose: &str) -> SqlResult<u64> {
    u64::try_from(offset)
        .ok()
        .filter(|offset| *offset <= SIZE_MAX)
        .ok_or_else(|| SqlError::invalid_parameter(format!("invalid large object {purpose} target: {offset}")))
}
