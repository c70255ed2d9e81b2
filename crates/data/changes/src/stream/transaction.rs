//! Turns the records of one transaction into its events.
//!
//! ```text
//! notes and net effects ─► lineage ─► moves ─► sorted by table ─► order ─► events
//! ```
//!
//! The lineage is needed only if there are notes, and the order only if the tables have constraints. Each step passes its
//! records through a [`Sorter`], so a transaction need not fit into memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog::Table;
use executor::change_notes::{Kind as NoteKind, LogicalMessage, Note};
use keyspace::Timestamp;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use tokio::task::coop::consume_budget;
use txn::Scratch;
use types::{Datum, Oid};

use super::additions::Additions;
use super::constraints::{Effect, Effects};
use super::exclusions::Exclusions;
use super::lineage::Lineage;
use super::moves::Halves;
use super::order::{GRAPH_SIZE_MAX, Order, Placement, Shape};
use super::schema::{Schema, Versions};
use super::sorter::{Entry, Kind, Record, Sorted, Sorter};
use super::{Change, Event, Truncated};

type Parents = Option<Arc<BTreeSet<Oid>>>;

/// The events of a transaction that have not been returned yet.
pub(super) struct Transaction {
    at: Timestamp,
    phases: Vec<Versions>,
    /// [`Truncated::parents`] for each phase.
    truncated_parents: Vec<Parents>,
    /// Each has the number of its phase in place of a timestamp.
    records: Sorted,
    /// An upper bound of the number of its events, without the commit.
    pub size: u64,
}

struct Builder<'v> {
    versions: &'v Versions,
    scratch: Option<Arc<dyn Scratch>>,
    by_table: Sorter,
    has_constraints: bool,
    /// Several changes may concern one primary key.
    reuses_keys: bool,
    truncated_parents: Option<BTreeSet<Oid>>,
}

impl Transaction {
    /// Takes the transaction's records from the front of `round`.
    pub async fn read(
        round: &mut Sorted,
        at: Timestamp,
        phases: Vec<Versions>,
        scratch: Option<Arc<dyn Scratch>>,
    ) -> SqlResult<Transaction> {
        let (mut records, parents) = Transaction::read_phase(round, (at, 0), &phases[0], scratch.clone()).await?;
        let mut truncated_parents = vec![parents];
        for (phase, versions) in phases.iter().enumerate().skip(1) {
            let (later, parents) = Transaction::read_phase(round, (at, phase), versions, scratch.clone()).await?;
            truncated_parents.push(parents);
            let mut later = later.finish()?;
            while let Some(record) = later.pop()? {
                records.push(Record { at: phase as u64, ..record })?;
                consume_budget().await;
            }
        }
        Ok(Transaction { at, phases, truncated_parents, size: records.count(), records: records.finish()? })
    }

    async fn read_phase(
        round: &mut Sorted,
        (at, phase): (Timestamp, usize),
        versions: &Versions,
        scratch: Option<Arc<dyn Scratch>>,
    ) -> SqlResult<(Sorter, Parents)> {
        let (by_table, mut lineage) = (Sorter::new(scratch.clone()), Lineage::new(Sorter::new(scratch.clone())));
        let mut halves = Halves::new(Sorter::new(scratch.clone()));
        let mut builder = Builder {
            versions,
            scratch,
            by_table,
            has_constraints: false,
            reuses_keys: false,
            truncated_parents: None,
        };
        while let Some(record) = round.pop_if(|record| record.is_in(at, phase))? {
            match record.kind() {
                Kind::Note => builder.add_note(&record, &mut lineage)?,
                Kind::Row if !lineage.is_empty() && versions.keeps_storage(&record.key) => lineage.add(record)?,
                _ => builder.add_unless_half(record, &mut halves)?,
            }
            consume_budget().await;
        }
        let mut rows = lineage.finish()?;
        while let Some(record) = rows.pop()? {
            builder.reuses_keys = true;
            builder.add_unless_half(record, &mut halves)?;
            consume_budget().await;
        }
        let mut joined = halves.finish()?;
        while let Some(record) = joined.pop()? {
            builder.add(record)?;
            consume_budget().await;
        }
        let parents = builder.truncated_parents.take().map(Arc::new);
        Ok((builder.finish().await?, parents))
    }

    /// The next event. The last one is the commit.
    pub fn pop(&mut self) -> SqlResult<Event> {
        let phase = self.records.peek().map_or(self.phases.len() - 1, |next| next.at as usize);
        let (versions, parents) = (&self.phases[phase], &self.truncated_parents[phase]);
        let mut schema = &*versions.after;
        let change = match self.records.pop()? {
            None => Change::Commit,
            Some(record) if record.kind() == Kind::Message => Change::Message(decode::<LogicalMessage>(&record)?),
            Some(record) if record.kind() == Kind::Truncate => {
                let mut tables = truncated(versions, parents, &record)?;
                while let Some(next) =
                    self.records.pop_if(|next| next.kind() == Kind::Truncate && next.at == record.at)?
                {
                    tables.extend(truncated(versions, parents, &next)?);
                }
                Change::Truncate(tables)
            }
            Some(Record { old: Some(old), filled: Some(new), .. }) => {
                schema = versions.find(&new.key)?.0;
                filling_update(versions, &old, &new)?
            }
            Some(record) => {
                let (version, source) = versions.find(record.row_key())?;
                let [old, new] = source.rows_of(&record)?;
                schema = version;
                let needs_identity = old.is_some() || record.kind() == Kind::Half;
                let table = match needs_identity && versions.may_have_had_identity(source, record.row_key()) {
                    true => source.with_full_identity(),
                    false => &source.table,
                };
                Change::Row { table: table.clone(), old, new, is_split: record.kind() == Kind::Half }
            }
        };
        Ok(Event { at: self.at, catalog: schema.catalog.clone(), change })
    }
}

fn truncated(versions: &Versions, parents: &Parents, record: &Record) -> SqlResult<Vec<Truncated>> {
    let under = |schema: &Schema, table: &Table| Truncated {
        table: table.clone(),
        catalog: schema.catalog.clone(),
        parents: parents.clone(),
    };
    if record.key.is_empty() {
        let tables = parents.iter().flat_map(|oids| oids.iter()).filter_map(|oid| versions.before.catalog.table(*oid));
        return Ok(tables.map(|table| under(&versions.before, table)).collect());
    }
    let (schema, source) = versions.find(&record.key)?;
    Ok(vec![under(schema, &source.table)])
}

/// An update of the columns that were added around a rewrite. The new key does not identify the old row, so all columns do.
fn filling_update(versions: &Versions, old: &Entry, new: &Entry) -> SqlResult<Change> {
    let (before, after) = (versions.find(&old.key)?.1, versions.find(&new.key)?.1);
    let (earlier, new) = (before.decode(&old.key, &old.value)?, after.decode(&new.key, &new.value)?);
    let mut old = new.clone();
    Additions::between(before, after).reset(&mut old);
    for (column, value) in after.table.visible_columns().zip(&mut old) {
        let kept = before.table.visible_columns().enumerate().find(|(_, it)| it.id == column.id);
        let Some((position, was)) = kept else { continue };
        if was.ty == column.ty || earlier[position].is_null() {
            value.clone_from(&earlier[position]);
        } else if let Some(text) = before.text_of(position, &earlier[position])
            && let Ok(converted) = after.with_context(|ctx| Datum::parse(&text, column.ty, ctx))
        {
            *value = converted;
        }
    }
    Ok(Change::Row { table: after.with_full_identity().clone(), old: Some(old), new: Some(new), is_split: false })
}

impl Builder<'_> {
    fn add_note(&mut self, record: &Record, lineage: &mut Lineage) -> SqlResult<()> {
        let Note { command, kind } = decode::<Note>(record)?;
        let order = Bytes::from([&command.to_be_bytes()[..], &record.key[..]].concat());
        match kind {
            Some(NoteKind::Message(message)) => {
                let new = Some(Entry { key: Bytes::new(), value: message.encode_to_vec().into() });
                self.add(Record { key: order, new, ..Record::of(Kind::Message) })?;
            }
            Some(NoteKind::KeyChanges(mut changes)) => {
                changes.rows.retain(|row| self.versions.keeps_storage(&row.old_key));
                lineage.note_key_changes(changes.rows);
            }
            Some(NoteKind::DeletedRow(row)) if self.versions.keeps_storage(&row.key) => {
                lineage.note_deletion(row, order)?;
            }
            Some(NoteKind::Truncation(note)) => {
                if note.begins_phase && !note.parents.is_empty() && self.versions.before.is_of_publications() {
                    self.add(Record::of(Kind::Truncate))?;
                }
                self.truncated_parents.get_or_insert_default().extend(note.parents.into_iter().map(Oid));
            }
            // An interim version may violate a constraint that was added after it.
            Some(NoteKind::InterimRow(row)) if self.versions.keeps_definition(&row.key) => {
                lineage.note_interim(row, order)?;
            }
            Some(NoteKind::DeletedRow(_) | NoteKind::InterimRow(_) | NoteKind::Departure(_) | NoteKind::Rewrite(_))
            | Some(NoteKind::PhaseEnd(_) | NoteKind::CopiedWrite(_) | NoteKind::RepeatedWrite(_))
            | None => {}
        }
        Ok(())
    }

    /// The notes of a published table have joined its moved rows already, and tell them from those that were inserted again.
    fn add_unless_half(&mut self, record: Record, halves: &mut Halves) -> SqlResult<()> {
        if record.kind() != Kind::Row || self.versions.before.is_of_publications() {
            return self.add(record);
        }
        let source = self.versions.find(record.row_key())?.1;
        halves.take(source, record)?.map_or(Ok(()), |whole| self.add(whole))
    }

    /// Truncations come first. Deletes go from child tables to their parents, and then updates and inserts the other way.
    fn add(&mut self, record: Record) -> SqlResult<()> {
        let rank = match record.kind() {
            Kind::Truncate => 0,
            Kind::Note | Kind::Message | Kind::Transient | Kind::Interim => u64::MAX,
            Kind::Row | Kind::Half => {
                let (schema, source) = self.versions.find(record.row_key())?;
                let depth = self.versions.depth(source);
                self.has_constraints |= !schema.constraints(source).is_empty();
                self.reuses_keys |= record.new.as_ref().is_some_and(|new| new.key != record.row_key());
                match record.new {
                    None => (1 << 32) - depth,
                    Some(_) => (2 << 32) + 2 * depth + u64::from(record.old.is_none()),
                }
            }
        };
        self.by_table.push(Record { at: 0, group: Bytes::new(), rank, ..record })
    }

    async fn finish(mut self) -> SqlResult<Sorter> {
        let may_conflict = self.reuses_keys || self.has_constraints && self.by_table.count() > 1;
        if !may_conflict {
            return Ok(self.by_table);
        }
        let [mut numbered, mut ordered, empty] = [(); 3].map(|()| Sorter::new(self.scratch.clone()));
        let mut records = std::mem::replace(&mut self.by_table, empty).finish()?;
        let (mut order, mut exclusions) = (Order::new(GRAPH_SIZE_MAX), Exclusions::default());
        while let Some(record) = records.pop()? {
            let effects = self.effects(&record)?;
            order.add(shape(&record), &effects);
            if !effects.is_empty() {
                exclusions.add(
                    numbered.count() as usize,
                    self.versions.find(record.row_key())?.1,
                    &record,
                    &effects,
                )?;
            }
            numbered.push(Record { rank: numbered.count(), ..record })?;
            consume_budget().await;
        }
        order.refine(exclusions.collisions());
        let placements = order.place_all()?;
        records = numbered.finish()?;
        while let Some(record) = records.pop()? {
            let placement = match &placements {
                Some(placements) => placements[record.rank as usize],
                None => order.place_coarsely(record.rank, shape(&record), &self.effects(&record)?),
            };
            match placement {
                Placement::Whole(rank) => ordered.push(Record { rank, ..record })?,
                Placement::Halves { delete, insert } => {
                    let kind = if record.old.is_some() { Kind::Half } else { Kind::Row };
                    let old = record.old.or_else(|| record.new.clone());
                    ordered.push(Record { rank: delete, old, ..Record::of(kind) })?;
                    let new = record.filled.map(|filled| *filled).or(record.new);
                    ordered.push(Record { rank: insert, new, ..Record::of(kind) })?;
                }
                Placement::Parked { from, until } => {
                    let interim = *record.interim.expect("only a row with an interim version is parked");
                    ordered.push(Record { rank: from, ..Record::row(record.old, Some(interim.clone())) })?;
                    ordered.push(Record { rank: until, ..Record::row(Some(interim), record.new) })?;
                }
                Placement::Omitted => {}
            }
            consume_budget().await;
        }
        Ok(ordered)
    }

    fn effects(&self, record: &Record) -> SqlResult<Effects> {
        if !matches!(record.kind(), Kind::Row | Kind::Transient) {
            return Ok(Effects::new());
        }
        let (schema, source) = self.versions.find(record.row_key())?;
        let effects_of = |record: &Record| schema.constraints(source).effects(source, record, self.reuses_keys);
        let mut effects = effects_of(record)?;
        if record.kind() == Kind::Transient {
            effects.extend(effects_of(&Record::row(record.new.clone(), None))?);
        }
        if let Some(interim) = record.interim.as_deref() {
            // The order provides the parents of the old and of the new version only at their own moments.
            let on_the_way = effects_of(&Record::row(record.old.clone(), Some(interim.clone())))?;
            if !effects.iter().chain(&on_the_way).any(|it| matches!(it.1, Effect::Releases | Effect::References)) {
                let keys = effects_of(&Record::row(None, Some(interim.clone())))?;
                effects.extend(keys.into_iter().filter(|it| it.1 == Effect::Takes).map(|it| (it.0, Effect::Borrows)));
            }
        }
        Ok(effects)
    }
}

fn shape(record: &Record) -> Shape {
    match (&record.old, &record.new) {
        _ if record.kind() == Kind::Transient => Shape::Transient,
        (_, None) => Shape::Removal,
        (Some(_), Some(_)) => Shape::Update,
        (None, Some(_)) => Shape::Addition,
    }
}

fn decode<M: Message + Default>(record: &Record) -> SqlResult<M> {
    let decoded = record.new.as_ref().and_then(|entry| M::decode(&entry.value[..]).ok());
    decoded.ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "a change note cannot be decoded"))
}
