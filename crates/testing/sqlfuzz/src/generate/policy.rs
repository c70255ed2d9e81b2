//! Row-level security policies, and the privileges of the role to which they apply.

use super::Generator;
use super::derived::AUDIT;
use super::schema::Schema;
use super::scope::{Field, Scope};
use crate::sql::{Sql, sql};
use crate::statement::{ROLE, Statement};

impl Generator<'_> {
    /// Adds a policy, and grants access to the tables.
    pub(super) fn create_policy(mut self, unique: usize) -> (Statement, Schema) {
        let mut table = self.random.pick(&self.schema.tables);
        // A subquery adds a scan to each reference to the table, which the statements do not count.
        self.scans = usize::from(!self.schema.has_policies() && !self.schema.is_large() && self.random.percent(30));
        let scope = Scope::default().with_local(Field::all_of(&table.name, &table.relation().columns));
        // The first policy is permissive and general, because the table would otherwise look empty.
        let kind = self.maybe(if table.has_policies { 40 } else { 0 }, |_| sql!(" AS RESTRICTIVE"));
        let command =
            if table.has_policies { self.random.pick(&["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"]) } else { "ALL" };
        let (using, check) = match command {
            "INSERT" => (0, 100),
            "SELECT" | "DELETE" => (100, 0),
            _ => (100, 60),
        };
        let clauses = [
            self.maybe(50, |_| sql!(" TO {}", ROLE)),
            self.maybe(using, |this| sql!(" USING ({})", this.policy_condition(&scope))),
            self.maybe(check, |this| sql!(" WITH CHECK ({})", this.policy_condition(&scope))),
        ];
        let statements = [
            self.grant(),
            sql!("ALTER TABLE {} ENABLE ROW LEVEL SECURITY", &table.name),
            sql!("CREATE POLICY policy{} ON {}{} FOR {}{}", unique, &table.name, kind, command, Sql::join("", clauses)),
        ];
        let statements = Sql::join("; ", statements.map(|statement| self.removable(statement)));
        table.has_policies = true;
        self.finish_ddl(statements, table)
    }

    /// Most predicates hold for few rows, so half of them are inverted.
    fn policy_condition(&mut self, scope: &Scope) -> Sql {
        sql!("{}{}", self.predicate(scope, 1), self.maybe(50, |_| sql!(" IS NOT TRUE")))
    }

    fn grant(&mut self) -> Sql {
        let names = Sql::commas(self.schema.tables.iter().map(|table| self.removable(Sql::from(&table.name))));
        sql!("GRANT ALL ON {} TO {}", Sql::commas([names, self.removable(AUDIT.into())]), ROLE)
    }
}
