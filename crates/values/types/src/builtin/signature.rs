//! A function's arguments and result as `\df` shows them: `pg_get_function_arguments` and its relatives.

use std::fmt::Write as _;

use super::procs::{ArgMode, FunctionEntry, FunctionKind};
use crate::{AggregateKind, Oid, aggregates, format_type, quote_identifier};

#[derive(Clone, Copy)]
struct Argument {
    mode: ArgMode,
    name: &'static str,
    ty: Oid,
    /// Only input arguments have one.
    default: Option<&'static str>,
}

impl FunctionEntry {
    /// The argument list, such as `text, VARIADIC "any"`, optionally with defaults.
    pub fn arguments_text(&self, with_defaults: bool) -> String {
        let mut shown: Vec<Argument> = self.arguments().filter(|arg| arg.mode != ArgMode::Table).collect();
        let mut sorted_from = usize::MAX;
        if let Some(direct) = self.direct_arguments() {
            sorted_from = direct;
            // `VARIADIC "any" ORDER BY VARIADIC "any"`: one argument stands for those on both sides.
            if shown.len() == direct
                && let Some(last) = shown.last().copied()
            {
                shown.push(Argument { default: None, ..last });
            }
        }
        let mut out = String::new();
        for (at, argument) in shown.iter().enumerate() {
            match at {
                0 if sorted_from == 0 => out.push_str("ORDER BY "),
                0 => {}
                at if at == sorted_from => out.push_str(" ORDER BY "),
                _ => out.push_str(", "),
            }
            argument.write(&mut out, with_defaults);
        }
        out
    }

    /// `None` for procedures.
    pub fn result_text(&self) -> Option<String> {
        if self.kind == FunctionKind::Procedure {
            return None;
        }
        let columns: Vec<String> = self
            .arguments()
            .filter(|arg| arg.mode == ArgMode::Table)
            .map(|arg| format!("{} {}", quote_identifier(arg.name), format_type(arg.ty, None)))
            .collect();
        if !columns.is_empty() {
            return Some(format!("TABLE({})", columns.join(", ")));
        }
        let set = if self.returns_set { "SETOF " } else { "" };
        Some(format!("{set}{}", type_name(self.result)))
    }

    /// The number of direct arguments of an ordered-set aggregate.
    fn direct_arguments(&self) -> Option<usize> {
        let aggregate = aggregates::by_kind(AggregateKind(self.id.0))?;
        (aggregate.kind != 'n').then(|| usize::from(aggregate.direct_args))
    }

    fn arguments(&self) -> impl Iterator<Item = Argument> + '_ {
        let types = if self.all_args.is_empty() { &self.args } else { &self.all_args };
        let first_default = self.args.len() - self.defaults.len();
        let mut given = 0;
        types.iter().enumerate().map(move |(at, ty)| {
            let mode = self.arg_modes.get(at).copied().unwrap_or(ArgMode::In);
            let is_given = matches!(mode, ArgMode::In | ArgMode::InOut | ArgMode::Variadic);
            given += usize::from(is_given);
            let default = (given - usize::from(is_given)).checked_sub(first_default).filter(|_| is_given);
            Argument {
                mode,
                name: self.arg_names.get(at).copied().unwrap_or(""),
                ty: *ty,
                default: default.and_then(|at| self.defaults.get(at)).copied(),
            }
        })
    }
}

impl Argument {
    fn write(&self, out: &mut String, with_default: bool) {
        out.push_str(match self.mode {
            ArgMode::In | ArgMode::Table => "",
            ArgMode::Out => "OUT ",
            ArgMode::InOut => "INOUT ",
            ArgMode::Variadic => "VARIADIC ",
        });
        if !self.name.is_empty() {
            // Writing to a string cannot fail.
            let _ = write!(out, "{} ", quote_identifier(self.name));
        }
        out.push_str(&type_name(self.ty));
        if let Some(default) = self.default.filter(|_| with_default) {
            let _ = write!(out, " DEFAULT {default}");
        }
    }
}

fn type_name(ty: Oid) -> String {
    match format_type(ty, None) {
        // `any` is a reserved word.
        name if name == "any" => quote_identifier(&name).to_string(),
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use crate::builtin::procs::by_name;

    #[test]
    fn arguments_as_postgresql_shows_them() {
        for (name, arguments, result) in [
            ("json_each", "from_json json, OUT key text, OUT value json", "SETOF record"),
            ("concat", "VARIADIC \"any\"", "text"),
            ("mode", "ORDER BY anyelement", "anyelement"),
            ("percentile_disc", "double precision ORDER BY anyelement", "anyelement"),
            (
                "jsonb_set",
                "jsonb_in jsonb, path text[], replacement jsonb, create_if_missing boolean DEFAULT true",
                "jsonb",
            ),
        ] {
            let entry = &by_name(name)[0];
            assert_eq!(entry.arguments_text(true), arguments);
            assert_eq!(entry.result_text().as_deref(), Some(result));
        }
        let rank = by_name("rank").iter().find(|entry| !entry.args.is_empty()).unwrap();
        assert_eq!(rank.arguments_text(false), "VARIADIC \"any\" ORDER BY VARIADIC \"any\"");
    }
}
