//! Decides who may copy the past of a database.
//!
//! The copy has the grants, policies and SECURITY DEFINER functions of its time. The owner of the database must not get back
//! in this way what another role has since withdrawn. So each object must be the creator's own, or be unchanged.

use backup::Template;
use catalog::{Descriptor, LargeObject, Principal};
use executor::large_objects::{LargeObjects, parse_key};
use keyspace::{Key, Span};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

/// Fails with 42501 unless `role` may copy `past`. `present` is the same database now.
pub async fn check(role: Oid, past: Template<'_>, present: Template<'_>) -> SqlResult<()> {
    let creator = present.catalog.principal(present.database.oid, role);
    if creator.is_superuser() {
        return Ok(());
    }
    let changed = match changed_descriptor(&creator, past, present) {
        None => changed_large_object(&creator, past, present).await?,
        changed => changed,
    };
    let Some(object) = changed else { return Ok(()) };
    let message = format!("permission denied to copy database \"{}\" as of that time", present.database.name);
    Err(SqlError::permission_denied(message)
        .with_detail(format!("Since then {object} has changed, and it belongs to another role."))
        .with_hint("Choose a later time, or ask a superuser."))
}

/// `now` is `None` for an object that has been dropped.
fn owns(creator: &Principal<'_>, then: Oid, now: Option<Oid>) -> bool {
    creator.has_privileges_of(then) && now.is_none_or(|owner| creator.has_privileges_of(owner))
}

fn changed_descriptor(creator: &Principal<'_>, past: Template<'_>, present: Template<'_>) -> Option<String> {
    if past.database.builtin_acls != present.database.builtin_acls {
        return Some("the access to a built-in object".to_owned());
    }
    past.catalog.descriptors().find_map(|then| {
        let is_copied = !matches!(then, Descriptor::Database(_) | Descriptor::Subscription(_))
            && past.catalog.database_containing(then) == Some(past.database.oid);
        let (owner, (kind, oid)) = (then.owner().filter(|_| is_copied)?, then.id());
        let now = present.catalog.get(kind, oid).map(|(_, now)| now);
        if owns(creator, owner, now.as_ref().and_then(Descriptor::owner)) || now.as_ref() == Some(then) {
            return None;
        }
        Some(then.names().first().map_or_else(|| format!("object {}", oid.0), |entry| format!("\"{}\"", entry.name)))
    })
}

async fn changed_large_object(
    creator: &Principal<'_>,
    past: Template<'_>,
    present: Template<'_>,
) -> SqlResult<Option<String>> {
    let _untracked = present.reader.reads().untracked(&[Span::all()]);
    let objects = LargeObjects::of(past.catalog, past.database.oid, past.reader, past.reader.snapshot())?;
    let mut scan = past.reader.reads().scan(objects.entries(LargeObject::METADATA, None));
    while !scan.has_ended() {
        let page = scan.next_page().await?;
        let keys: Vec<Key> = page.iter().map(|entry| entry.key.clone()).collect();
        let found = present.reader.reads().get(present.reader.snapshot(), &keys, None).await?;
        for (entry, stored) in page.iter().zip(found) {
            let then = LargeObject::from_bytes(&entry.value)?;
            let now = stored.as_deref().map(LargeObject::from_bytes).transpose()?;
            let is_unchanged = now.as_ref().is_some_and(|now| now.owner == then.owner && now.acl == then.acl);
            if !is_unchanged && !owns(creator, then.owner, now.map(|now| now.owner)) {
                return Ok(Some(format!("large object {}", parse_key(&entry.key)?.0.0)));
            }
        }
    }
    Ok(None)
}
