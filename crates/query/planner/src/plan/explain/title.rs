//! The title of a node: one line in the text format, and properties in JSON.

use crate::plan::JoinKind;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinMethod {
    NestedLoop,
    Hash,
    Merge,
}

pub(super) struct Title {
    pub text: String,
    /// `Node Type`.
    pub node: &'static str,
    pub properties: Vec<(&'static str, String)>,
}

impl Title {
    pub fn of(node: &'static str) -> Title {
        Title { text: node.to_owned(), node, properties: Vec::new() }
    }

    /// Sets a text that differs from the `Node Type`.
    pub fn written(self, text: impl Into<String>) -> Title {
        Title { text: text.into(), ..self }
    }

    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Title {
        self.properties.push((name, value.into()));
        self
    }

    /// `Function Scan on f`.
    pub fn on(mut self, what: &str, name: &'static str, value: &str) -> Title {
        self.text.push_str(&format!(" on {what}"));
        self.with(name, value)
    }

    /// `Seq Scan on t`, or `on t t_1` where the scan has a name of its own.
    pub fn on_table(self, table: &str, alias: &str) -> Title {
        let what = if table == alias { table.to_owned() } else { format!("{table} {alias}") };
        self.on(&what, "Relation Name", table).with("Alias", alias)
    }

    pub fn towards(mut self, reverse: bool, is_index: bool) -> Title {
        if reverse {
            self.text.push_str(" Backward");
        }
        match reverse || is_index {
            true => self.with("Scan Direction", if reverse { "Backward" } else { "Forward" }),
            false => self,
        }
    }

    pub fn using(mut self, index: Option<&str>) -> Title {
        let Some(index) = index else { return self };
        self.text.push_str(&format!(" using {index}"));
        self.with("Index Name", index)
    }

    pub fn of_change(operation: &str, table: &str) -> Title {
        let title = Title::of("ModifyTable").written(operation).with("Operation", operation);
        title.on_table(table, table)
    }

    pub fn of_join(method: JoinMethod, kind: JoinKind) -> Title {
        let title = match (method, kind) {
            (JoinMethod::NestedLoop, JoinKind::Inner) => Title::of("Nested Loop"),
            (JoinMethod::NestedLoop, kind) => {
                Title::of("Nested Loop").written(format!("Nested Loop {}", joining(kind)))
            }
            (JoinMethod::Merge, kind) => Title::of("Merge Join").written(format!("Merge {}", joining(kind))),
            (JoinMethod::Hash, kind) => Title::of("Hash Join").written(format!("Hash {}", joining(kind))),
        };
        title.with("Join Type", word(kind))
    }

    /// Turns the title of a scan into that of a lookup join.
    pub fn of_lookup(self, kind: JoinKind) -> Title {
        let text = format!("Lookup {}: {}", joining(kind), self.text);
        let mut properties = vec![("Join Type", word(kind).to_owned())];
        properties.extend(self.properties);
        Title { text, node: "Lookup Join", properties }
    }
}

fn word(kind: JoinKind) -> &'static str {
    match kind {
        JoinKind::Inner => "Inner",
        JoinKind::Left => "Left",
        JoinKind::Right => "Right",
        JoinKind::Full => "Full",
        JoinKind::Semi => "Semi",
        JoinKind::Anti => "Anti",
    }
}

fn joining(kind: JoinKind) -> String {
    match kind {
        JoinKind::Inner => "Join".to_owned(),
        kind => format!("{} Join", word(kind)),
    }
}
