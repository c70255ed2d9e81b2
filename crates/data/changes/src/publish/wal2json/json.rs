//! JSON in the two layouts of `wal2json`. Members keep their order, and numbers their digits.

pub(super) enum Json {
    Scalar(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub newline: &'static str,
    tab: &'static str,
    space: &'static str,
}

impl Json {
    pub fn string(text: &str) -> Json {
        Json::literal(serde_json::Value::from(text))
    }

    pub fn literal(value: impl ToString) -> Json {
        Json::Scalar(value.to_string())
    }
}

impl Layout {
    pub fn new(is_pretty: bool) -> Layout {
        if is_pretty {
            Layout { newline: "\n", tab: "\t", space: " " }
        } else {
            Layout { newline: "", tab: "", space: "" }
        }
    }

    pub fn indent(self, depth: usize) -> String {
        self.tab.repeat(depth)
    }

    pub fn print(self, json: &Json, depth: usize) -> String {
        match json {
            Json::Scalar(text) => text.clone(),
            Json::Array(items) => {
                let items: Vec<String> = items.iter().map(|item| self.print(item, depth)).collect();
                format!("[{}]", items.join(&format!(",{}", self.space)))
            }
            Json::Object(members) => format!("{}{}{}}}", self.open(members, depth), self.newline, self.indent(depth)),
        }
    }

    /// An object up to the end of its last member.
    pub fn open(self, members: &[(String, Json)], depth: usize) -> String {
        let (Layout { newline, space, .. }, indent) = (self, self.indent(depth + 1));
        let member = |(name, value): &(String, Json)| {
            format!("{newline}{indent}\"{name}\":{space}{}", self.print(value, depth + 1))
        };
        format!("{{{}", members.iter().map(member).collect::<Vec<_>>().join(","))
    }
}
