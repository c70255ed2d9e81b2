//! The text of the SQL/JSON constructs, for bound expressions and for stored queries.

use functions::Expr;
use functions::sql_json::{Behavior, Construct, Form, QueryArgs, Wrapper};
use types::{Datum, SqlType};

use super::Deparser;
use crate::quote::quote_ident;

/// The parts of a construct that are printed already.
#[derive(Default)]
pub(super) struct JsonParts {
    pub operands: Vec<String>,
    /// Names and values.
    pub passing: Vec<(String, String)>,
    pub returning: Option<String>,
    /// The COLUMNS clause, with a blank before it.
    pub columns: String,
    pub defaults: [String; 2],
}

impl Deparser<'_> {
    /// The text of `expr`, if it is a construct. `print` prints an operand.
    pub fn json_construct<'e>(self, expr: &'e Expr, print: &mut dyn FnMut(&'e Expr) -> String) -> Option<String> {
        if let Expr::CheckDomain { arg, .. } = expr {
            // The check of the domain in RETURNING is part of a query function.
            let (_, args) = Form::of(arg).filter(|(form, _)| form.construct.is_query())?;
            return (args.first()?.ty().oid == expr.argument_type().oid).then(|| self.json_construct(arg, print))?;
        }
        let (form, args) = Form::of(expr)?;
        let mut text = |operand: &'e Expr| match operand {
            Expr::Const { value, ty }
                if matches!(ty.unresolved(), SqlType::TEXT | SqlType::JSONPATH)
                    && form.construct != Construct::Format =>
            {
                self.literal(value, *ty)
            }
            Expr::Case { whens, .. }
                if let [(guard, default)] = &whens[..]
                    && Form::of(guard).is_some_and(|(form, _)| form.probe.is_some()) =>
            {
                print(default)
            }
            _ => print(operand),
        };
        let (mut parts, mut ty) = (JsonParts::default(), expr.ty());
        match QueryArgs::of(args).filter(|_| form.construct.is_query()) {
            Some(query) => {
                ty = query.declared.ty();
                parts.operands = vec![text(query.document), text(query.path)];
                parts.defaults = query.defaults.map(&mut text);
                for pair in query.variables.chunks_exact(2) {
                    let Expr::Const { value: Datum::Text(name), .. } = &pair[0] else { return None };
                    parts.passing.push((name.to_string(), text(&pair[1])));
                }
            }
            None => parts.operands = args.iter().map(text).collect(),
        }
        let has_returning = !matches!(form.construct, Construct::Parse | Construct::Scalar | Construct::Exists);
        parts.returning = has_returning.then(|| self.type_name(ty));
        Some(parts.text(form))
    }
}

impl JsonParts {
    pub fn text(&self, form: Form) -> String {
        let has_pairs = matches!(form.construct, Construct::Object | Construct::ObjectAgg);
        let members: Vec<String> = self.operands.chunks(1 + usize::from(has_pairs)).map(|it| it.join(" : ")).collect();
        let mut inside = members.join(", ");
        let unique = if form.unique_keys { " WITH UNIQUE KEYS" } else { "" };
        let name = match form.construct {
            Construct::Format => return format!("{inside} FORMAT JSON"),
            Construct::IsValue => return format!("({inside} IS JSON{unique})"),
            Construct::IsObject => return format!("({inside} IS JSON OBJECT{unique})"),
            Construct::IsArray => return format!("({inside} IS JSON ARRAY{unique})"),
            Construct::IsScalar => return format!("({inside} IS JSON SCALAR{unique})"),
            named => named.name().unwrap_or_default().to_uppercase(),
        };
        inside += match (form.construct, form.absent_on_null) {
            (Construct::Array | Construct::ArrayAgg, false) => " NULL ON NULL",
            (_, true) if has_pairs => " ABSENT ON NULL",
            _ => "",
        };
        inside += unique;
        for (number, (name, value)) in self.passing.iter().enumerate() {
            inside += &format!("{} {value} AS {}", if number == 0 { " PASSING" } else { "," }, quote_ident(name));
        }
        inside.extend(self.returning.iter().map(|ty| format!(" RETURNING {ty}")));
        format!("{name}({}{}{})", inside.trim_start(), self.columns, behaviors(form, &self.defaults))
    }
}

/// The clauses for the wrapper, quotes, ON EMPTY and ON ERROR, each after a blank.
pub(super) fn behaviors(form: Form, defaults: &[String; 2]) -> String {
    let mut text = String::new();
    if form.construct == Construct::Query {
        text += match form.wrapper {
            Wrapper::Without => " WITHOUT WRAPPER",
            Wrapper::Conditional => " WITH CONDITIONAL WRAPPER",
            Wrapper::Unconditional => " WITH UNCONDITIONAL WRAPPER",
        };
        text += if form.omits_quotes { " OMIT QUOTES" } else { " KEEP QUOTES" };
    }
    for ((behavior, default), event) in form.behaviors.into_iter().zip(defaults).zip(["EMPTY", "ERROR"]) {
        if behavior == Behavior::Default {
            text += &format!(" DEFAULT {default} ON {event}");
        } else if behavior != form.construct.usual_behavior() {
            text += &format!(" {} ON {event}", behavior.sql());
        }
    }
    text
}
