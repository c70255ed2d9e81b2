//! The system columns that every table has implicitly.

use types::SqlType;

use super::virtual_relations;
use super::{ColumnId, RelationKind, TableDescriptor};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemColumn {
    /// Identifies the row for the duration of a statement.
    Ctid,
    /// The transaction that wrote the row.
    Xmin,
    Cmin,
    Xmax,
    Cmax,
    TableOid,
}

impl SystemColumn {
    pub const ALL: [SystemColumn; 6] = [
        SystemColumn::Ctid,
        SystemColumn::Xmin,
        SystemColumn::Cmin,
        SystemColumn::Xmax,
        SystemColumn::Cmax,
        SystemColumn::TableOid,
    ];

    pub fn named(name: &str) -> Option<SystemColumn> {
        Some(match name {
            "ctid" => SystemColumn::Ctid,
            "xmin" => SystemColumn::Xmin,
            "cmin" => SystemColumn::Cmin,
            "xmax" => SystemColumn::Xmax,
            "cmax" => SystemColumn::Cmax,
            "tableoid" => SystemColumn::TableOid,
            _ => return None,
        })
    }

    /// The inverse of [`SystemColumn::id`]. The ids of ordinary columns start at 1.
    pub fn of(id: ColumnId) -> Option<SystemColumn> {
        SystemColumn::ALL.into_iter().find(|column| column.id() == id)
    }

    pub fn id(self) -> ColumnId {
        ColumnId(i32::from(self.attnum()) as u32)
    }

    pub fn name(self) -> &'static str {
        match self {
            SystemColumn::Ctid => "ctid",
            SystemColumn::Xmin => "xmin",
            SystemColumn::Cmin => "cmin",
            SystemColumn::Xmax => "xmax",
            SystemColumn::Cmax => "cmax",
            SystemColumn::TableOid => "tableoid",
        }
    }

    pub fn ty(self) -> SqlType {
        match self {
            SystemColumn::Ctid => SqlType::TID,
            SystemColumn::Xmin | SystemColumn::Xmax => SqlType::XID,
            SystemColumn::Cmin | SystemColumn::Cmax => SqlType::CID,
            SystemColumn::TableOid => SqlType::OID,
        }
    }

    /// PostgreSQL's attribute number.
    pub fn attnum(self) -> i16 {
        match self {
            SystemColumn::Ctid => -1,
            SystemColumn::Xmin => -2,
            SystemColumn::Cmin => -3,
            SystemColumn::Xmax => -4,
            SystemColumn::Cmax => -5,
            SystemColumn::TableOid => -6,
        }
    }
}

impl TableDescriptor {
    /// The attribute number of an ordinary or system column; 0 if there is none with this id.
    pub fn attnum_of(&self, id: ColumnId) -> i16 {
        self.column(id)
            .map(|column| column.attnum)
            .or_else(|| SystemColumn::of(id).map(SystemColumn::attnum))
            .unwrap_or(0)
    }

    /// The name of an ordinary or system column; empty if there is none with this id.
    pub fn column_name(&self, id: ColumnId) -> &str {
        self.column(id)
            .map(|column| column.name.as_str())
            .or_else(|| SystemColumn::of(id).map(SystemColumn::name))
            .unwrap_or_default()
    }

    /// Views have none, those of the system catalog included.
    pub fn has_system_columns(&self) -> bool {
        match self.kind {
            RelationKind::Table { .. }
            | RelationKind::MaterializedView { .. }
            | RelationKind::Hierarchy { .. }
            | RelationKind::Partitioned(_) => true,
            RelationKind::Virtual => {
                virtual_relations::by_oid(self.oid).is_some_and(|relation| relation.relkind == 'r')
            }
            RelationKind::View { .. } | RelationKind::Sequence(_) | RelationKind::Composite => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_ids_round_trip() {
        for name in ["ctid", "xmin", "cmin", "xmax", "cmax", "tableoid"] {
            let column = SystemColumn::named(name).unwrap();
            assert_eq!((column.name(), SystemColumn::of(column.id())), (name, Some(column)));
        }
        assert_eq!((SystemColumn::named("oid"), SystemColumn::of(ColumnId(1))), (None, None));
    }
}
