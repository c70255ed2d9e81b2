//! The edges of the dependency graph. They are not stored: each descriptor implies its own.

use types::Oid;
use types::text_search::{Definition, Template, UNACCENT_DICTIONARY};

use crate::descriptor::DependencyKind::{Auto, Internal, Normal};
use crate::descriptor::*;

/// The edges that a descriptor contributes. They must depend on nothing but the descriptor.
pub(super) fn edges_of(descriptor: &Descriptor) -> Vec<Dependency> {
    let mut edges = Edges::default();
    let this = match descriptor {
        Descriptor::Relation(table) => edges.relation(table),
        Descriptor::Type(ty) => edges.user_type(ty),
        Descriptor::Routine(routine) => edges.routine(routine),
        Descriptor::Operator(operator) => edges.operator(operator),
        Descriptor::Cast(cast) => edges.cast(cast),
        Descriptor::Extension(extension) => edges.extension(extension),
        Descriptor::EventTrigger(trigger) => edges.event_trigger(trigger),
        Descriptor::TextSearch(object) => edges.text_search(object),
        Descriptor::Collation(collation) => ObjectId::Collation(collation.oid),
        Descriptor::Statistics(statistics) => edges.statistics(statistics),
        Descriptor::Publication(publication) => edges.publication(publication),
        Descriptor::Subscription(subscription) => ObjectId::Subscription(subscription.oid),
        Descriptor::Database(_) | Descriptor::Schema(_) | Descriptor::Role(_) | Descriptor::Comment(_) => {
            return Vec::new();
        }
    };
    edges.add(this, Normal, descriptor.schema().map(ObjectId::Schema));
    edges.0
}

#[derive(Default)]
struct Edges(Vec<Dependency>);

impl Edges {
    fn add(&mut self, dependent: ObjectId, kind: DependencyKind, referenced: impl IntoIterator<Item = ObjectId>) {
        let others = referenced.into_iter().filter(|referenced| *referenced != dependent);
        self.0.extend(others.map(|referenced| Dependency { referenced, dependent, kind }));
    }

    fn add_expressions<'a>(&mut self, dependent: ObjectId, expressions: impl IntoIterator<Item = &'a StoredExpr>) {
        self.add(dependent, Normal, expressions.into_iter().flat_map(StoredExpr::objects));
    }

    fn add_types(&mut self, dependent: ObjectId, types: impl IntoIterator<Item = Oid>) {
        self.add(dependent, Normal, types.into_iter().filter_map(ObjectId::of_type));
    }

    fn add_functions(&mut self, dependent: ObjectId, functions: impl IntoIterator<Item = Oid>) {
        self.add(dependent, Normal, functions.into_iter().filter_map(ObjectId::of_function));
    }

    /// Makes a part of a table depend on the columns that it uses, or on the table if there are none.
    fn add_part(&mut self, part: ObjectId, table: Oid, columns: &[ColumnId]) {
        self.add(part, Auto, columns_of(table, columns));
        self.add(part, Auto, columns.is_empty().then_some(ObjectId::Relation(table)));
    }

    fn relation(&mut self, table: &TableDescriptor) -> ObjectId {
        let this = ObjectId::Relation(table.oid);
        match &table.kind {
            RelationKind::View { query } | RelationKind::MaterializedView { query, .. } => {
                self.add(this, Normal, query.depends_on.iter().copied());
            }
            RelationKind::Sequence(sequence) => {
                self.add(this, Auto, sequence.owned_by.map(|(table, column)| ObjectId::Column { table, column }));
            }
            RelationKind::Partitioned(scheme) => self.add_expressions(this, &scheme.expressions),
            RelationKind::Table { .. }
            | RelationKind::Composite
            | RelationKind::Hierarchy { .. }
            | RelationKind::Virtual => {}
        }
        self.add(this, Auto, table.partition_of.map(ObjectId::Relation));
        self.add(this, Normal, table.inherits.iter().copied().map(ObjectId::Relation));
        self.add(this, Normal, table.rewrite.iter().flat_map(|rewrite| &rewrite.uses).copied());
        table.visible_columns().for_each(|column| self.column(table, column));
        table.named_indexes().for_each(|index| self.index(table, index));
        table.foreign_keys.iter().for_each(|key| self.foreign_key(table.oid, key));
        for key in table.foreign_keys.iter().filter(|key| table.is_derived_key(key)) {
            let id = |constraint| ObjectId::Constraint { table: table.oid, constraint };
            self.add(id(key.oid), Internal, key.parent.map(id));
        }
        table.triggers.iter().for_each(|trigger| self.trigger(table, trigger));
        for policy in &table.policies {
            let part = ObjectId::Policy { table: table.oid, policy: policy.oid };
            self.add(part, Auto, [this]);
            self.add(part, Normal, policy.conditions().flat_map(|condition| condition.depends_on.iter().copied()));
        }
        for check in &table.checks {
            let constraint = ObjectId::Constraint { table: table.oid, constraint: check.oid };
            self.add_part(constraint, table.oid, &check.columns);
            self.add_expressions(constraint, [&check.condition]);
        }
        this
    }

    fn statistics(&mut self, statistics: &StatisticsDescriptor) -> ObjectId {
        let this = ObjectId::Statistics(statistics.oid);
        self.add_part(this, statistics.table, &statistics.used_columns());
        self.add_expressions(this, &statistics.expressions);
        this
    }

    fn column(&mut self, table: &TableDescriptor, column: &ColumnDescriptor) {
        let this = ObjectId::Column { table: table.oid, column: column.id };
        // A view cannot lose a single column, so the whole view depends on the column's type.
        let holder = if table.query().is_some() { ObjectId::Relation(table.oid) } else { this };
        self.add_types(holder, [column.declared_type().oid]);
        self.add(holder, Normal, column.collation.and_then(ObjectId::of_collation));
        let default = ObjectId::Default { table: table.oid, column: column.id };
        if let Some(generated) = &column.generated {
            self.add(default, Internal, [this]);
            self.add(this, Normal, columns_of(table.oid, &generated.columns()));
            self.add_expressions(this, [generated]);
        } else if let Some(sequence) = column.identity_sequence() {
            self.add(ObjectId::Relation(sequence), Internal, [this]);
        } else if let Some(expression) = &column.default {
            self.add(default, Auto, [this]);
            self.add_expressions(default, [expression]);
        }
    }

    fn index(&mut self, relation: &TableDescriptor, index: &IndexDescriptor) {
        let table = relation.oid;
        let this = ObjectId::Index { table, index: index.oid };
        let holder = index.constraint.map_or(this, |constraint| ObjectId::Constraint { table, constraint });
        self.add(this, Internal, [holder]);
        self.add_part(holder, table, &index.used_columns());
        self.add_expressions(holder, index.expressions.iter().chain(&index.predicate));
        self.add(holder, Normal, index.columns.iter().filter_map(|part| ObjectId::of_collation(part.collation?)));
        self.add(holder, Normal, index.exclusion.iter().copied().filter_map(ObjectId::of_operator));
        let classes = index.columns.iter().filter_map(|part| part.operator_class).map(ObjectId::OperatorClass);
        self.add(holder, Normal, classes.filter(|class| class.extension().is_some()));
        let parent = relation.partition_of.zip(index.parent);
        self.add(holder, Internal, parent.map(|(table, index)| ObjectId::Index { table, index }));
    }

    /// The edge to the referenced unique index is not here, because it depends on the other table's descriptor.
    fn foreign_key(&mut self, table: Oid, key: &ForeignKeyDescriptor) {
        let this = ObjectId::Constraint { table, constraint: key.oid };
        self.add_part(this, table, &key.columns);
        self.add(this, Normal, columns_of(key.target, &key.target_columns));
    }

    fn trigger(&mut self, relation: &TableDescriptor, trigger: &TriggerDescriptor) {
        let table = relation.oid;
        let this = ObjectId::Trigger { table, trigger: trigger.oid };
        self.add(this, Auto, [table].into_iter().chain(trigger.referenced_table).map(ObjectId::Relation));
        self.add_functions(this, [trigger.function]);
        self.add(this, Normal, columns_of(table, &trigger.columns));
        if let Some(condition) = &trigger.condition {
            self.add(this, Normal, columns_of(table, &condition.columns()));
            self.add_expressions(this, [condition]);
        }
        if let Some(constraint) = trigger.constraint {
            self.add(ObjectId::Constraint { table, constraint }, Internal, [this]);
        }
        let parent = relation.partition_of.zip(trigger.parent);
        self.add(this, Internal, parent.map(|(table, trigger)| ObjectId::Trigger { table, trigger }));
    }

    fn publication(&mut self, publication: &PublicationDescriptor) -> ObjectId {
        let this = ObjectId::Publication(publication.oid);
        let member = |member| ObjectId::PublicationMember { publication: publication.oid, member };
        for entry in &publication.tables {
            self.add(member(entry.oid), Auto, [this, ObjectId::Relation(entry.table)]);
            self.add(member(entry.oid), Normal, columns_of(entry.table, &entry.columns));
            if let Some(filter) = &entry.filter {
                self.add(member(entry.oid), Normal, columns_of(entry.table, &filter.columns()));
                self.add_expressions(member(entry.oid), [filter]);
            }
        }
        for entry in &publication.schemas {
            self.add(member(entry.oid), Auto, [this, ObjectId::Schema(entry.schema)]);
        }
        this
    }

    fn user_type(&mut self, ty: &TypeDescriptor) -> ObjectId {
        let this = ObjectId::Type(ty.oid);
        match &ty.kind {
            TypeDefinition::Enum(_) | TypeDefinition::Shell => {}
            TypeDefinition::Domain(domain) => {
                self.add_types(this, [domain.base.oid]);
                self.add_expressions(this, &domain.default);
                self.add(this, Normal, domain.collation.and_then(ObjectId::of_collation));
                for check in &domain.checks {
                    let constraint = ObjectId::DomainConstraint { domain: ty.oid, constraint: check.oid };
                    self.add(constraint, Auto, [this]);
                    self.add_expressions(constraint, [&check.condition]);
                }
            }
            TypeDefinition::Range(range) => {
                self.add_types(this, [range.subtype]);
                self.add(this, Normal, range.collation.and_then(ObjectId::of_collation));
                self.add_functions(this, range.difference);
                if let Some(companions) = &range.companions {
                    let of_constructors = companions.constructor_schema.filter(|it| *it != ty.multirange_schema());
                    let schemas = companions.multirange_schema.into_iter().chain(of_constructors);
                    self.add(this, Normal, schemas.filter(|schema| *schema != ty.schema).map(ObjectId::Schema));
                }
            }
        }
        this
    }

    fn routine(&mut self, routine: &RoutineDescriptor) -> ObjectId {
        let this = ObjectId::Routine(routine.oid);
        self.add_types(this, routine.parameters.iter().map(|parameter| parameter.ty).chain([routine.result]));
        self.add_expressions(this, routine.parameters.iter().filter_map(|parameter| parameter.default.as_ref()));
        let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
        self.add(this, Normal, statements.flat_map(|statement| statement.depends_on.iter().copied()));
        if let Some(aggregate) = routine.aggregate() {
            self.add_types(this, aggregate.state_types());
            self.add_functions(this, aggregate.support_functions());
            self.add(this, Normal, aggregate.sort_operator.and_then(ObjectId::of_operator));
        }
        this
    }

    fn operator(&mut self, operator: &OperatorDescriptor) -> ObjectId {
        let this = ObjectId::Operator(operator.oid);
        self.add_types(this, operator.left.into_iter().chain([operator.right, operator.result]));
        self.add_functions(this, [operator.function]);
        this
    }

    fn extension(&mut self, extension: &ExtensionDescriptor) -> ObjectId {
        let this = ObjectId::Extension(extension.oid);
        self.add(this, Normal, extension.requires.iter().copied().map(ObjectId::Extension));
        extension.members.iter().for_each(|member| self.add(*member, Internal, [this]));
        this
    }

    fn event_trigger(&mut self, trigger: &EventTriggerDescriptor) -> ObjectId {
        let this = ObjectId::EventTrigger(trigger.oid);
        self.add_functions(this, [trigger.function]);
        this
    }

    fn text_search(&mut self, object: &TextSearchDescriptor) -> ObjectId {
        let this = ObjectId::TextSearch(object.oid);
        let dictionaries = object.definition.mappings().iter().flat_map(|(_, dictionaries)| dictionaries);
        self.add(this, Normal, dictionaries.copied().filter_map(ObjectId::of_text_search));
        // The extension's dictionary stands for its template.
        if matches!(*object.definition, Definition::Dictionary { template: Template::Unaccent, .. }) {
            self.add(this, Normal, [ObjectId::TextSearch(UNACCENT_DICTIONARY)]);
        }
        this
    }

    fn cast(&mut self, cast: &CastDescriptor) -> ObjectId {
        let this = ObjectId::Cast(cast.oid);
        self.add_types(this, [cast.from, cast.to]);
        if let CastConversion::Function(function) = cast.conversion {
            self.add_functions(this, [function]);
        }
        this
    }
}

fn columns_of(table: Oid, columns: &[ColumnId]) -> impl Iterator<Item = ObjectId> {
    columns.iter().map(move |&column| ObjectId::Column { table, column })
}
