//! The bound form of the clauses of an SQL/JSON construct, which the binder and the deparser share.

use functions::sql_json::{Behavior, Construct, Form, Wrapper};
use syntax::ast::{JsonBehavior, JsonClauses, JsonConstruct, JsonWrapper};

pub fn form_of(clauses: &JsonClauses) -> Form {
    let construct = match clauses.construct {
        JsonConstruct::Object => Construct::Object,
        JsonConstruct::Array => Construct::Array,
        JsonConstruct::ObjectAgg => Construct::ObjectAgg,
        JsonConstruct::ArrayAgg => Construct::ArrayAgg,
        JsonConstruct::Parse => Construct::Parse,
        JsonConstruct::Scalar => Construct::Scalar,
        JsonConstruct::Serialize => Construct::Serialize,
        JsonConstruct::Exists => Construct::Exists,
        JsonConstruct::Value => Construct::Value,
        JsonConstruct::Query => Construct::Query,
        JsonConstruct::Table => Construct::Table,
        JsonConstruct::Format => Construct::Format,
        JsonConstruct::IsValue => Construct::IsValue,
        JsonConstruct::IsObject => Construct::IsObject,
        JsonConstruct::IsArray => Construct::IsArray,
        JsonConstruct::IsScalar => Construct::IsScalar,
    };
    let wrapper = match clauses.wrapper.unwrap_or(JsonWrapper::Without) {
        JsonWrapper::Without => Wrapper::Without,
        JsonWrapper::Conditional => Wrapper::Conditional,
        JsonWrapper::Unconditional => Wrapper::Unconditional,
    };
    Form {
        construct,
        absent_on_null: clauses.absent_on_null,
        unique_keys: clauses.unique_keys,
        wrapper,
        omits_quotes: clauses.omits_quotes == Some(true),
        behaviors: clauses.behaviors.map(|written| written.map_or(construct.usual_behavior(), behavior)),
        probe: None,
    }
}

fn behavior(written: JsonBehavior) -> Behavior {
    match written {
        JsonBehavior::Null => Behavior::Null,
        JsonBehavior::Error => Behavior::Error,
        JsonBehavior::True => Behavior::True,
        JsonBehavior::False => Behavior::False,
        JsonBehavior::Unknown => Behavior::Unknown,
        JsonBehavior::EmptyArray => Behavior::EmptyArray,
        JsonBehavior::EmptyObject => Behavior::EmptyObject,
        JsonBehavior::Default => Behavior::Default,
    }
}
