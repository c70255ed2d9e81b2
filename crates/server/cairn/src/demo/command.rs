//! The arguments of the shell's `\demo` command.

pub const HELP: &[(&str, &str)] = &[
    ("list", "list the nodes of the demo"),
    ("kill N", "kill a node with SIGKILL"),
    ("restart [N]", "start a node again, or all that are down"),
    ("add", "start one more node"),
    ("partition N...", "cut nodes off from the others"),
    ("heal", "end the partition"),
];

#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    List,
    Kill(u32),
    Restart(Option<u32>),
    Add,
    Partition(Vec<u32>),
    Heal,
}

impl Command {
    /// A node is `2` or, as the console writes it, `n2`.
    pub fn parse(text: &str) -> Result<Command, String> {
        let mut words = text.split([' ', '\t', ',']).filter(|word| !word.is_empty());
        let verb = words.next().unwrap_or("list");
        let nodes: Option<Vec<u32>> = words.map(|word| word.strip_prefix('n').unwrap_or(word).parse().ok()).collect();
        Ok(match (verb, nodes.as_deref()) {
            ("list", Some([])) => Command::List,
            ("kill", Some([node])) => Command::Kill(*node),
            ("restart", Some(nodes @ ([] | [_]))) => Command::Restart(nodes.first().copied()),
            ("add", Some([])) => Command::Add,
            ("partition", Some(nodes @ [_, ..])) => Command::Partition(nodes.to_vec()),
            ("heal", Some([])) => Command::Heal,
            _ => {
                let forms: Vec<&str> = HELP.iter().map(|(form, _)| *form).collect();
                return Err(format!("\\demo takes one of: {}", forms.join(", ")));
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments() {
        let parse = |text| Command::parse(text).ok();
        assert_eq!(parse(""), Some(Command::List));
        assert_eq!(parse("kill  n2"), Some(Command::Kill(2)));
        assert_eq!(parse("restart"), Some(Command::Restart(None)));
        assert_eq!(parse("partition 2, 3"), Some(Command::Partition(vec![2, 3])));
        for wrong in ["kill", "kill two", "kill 1 2", "kill -1", "add 1", "partition", "dance"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
