//! The SQL functions and operators of text search, but for ranking.

use sqlstate::{SqlError, SqlResult};
use types::convert::{FromDatum, OidArg};
use types::json::NodeKind;
use types::modules::text_search::lexeme::{self, WEIGHT_LETTERS};
use types::modules::text_search::query::{Node, Operator, Term, TsQuery};
use types::modules::text_search::query_text;
use types::modules::text_search::vector::{Entry, EntryRef, Position, TsVector};
use types::text_search;
use types::{ArrayValue, Datum, Jsonb, Oid, SqlType};

use super::config::{self, Config};
use super::dictionary::{Dictionary, Outcome};
use super::headline::{Options, headline};
use super::{Rewriter, parser};
use crate::native::{Call, Rows, SetTable, Table, rows, scalar};

pub(super) const VECTORS: Table = &[
    scalar!("tsvector_length", |vector: &TsVector| vector.len() as i32),
    scalar!("tsvector_concat", |a: &TsVector, b: &TsVector| a.concat(b)),
    scalar!("tsvector_strip", |vector: &TsVector| stripped(vector.lexemes())),
    scalar!("tsvector_setweight", |vector: &TsVector, weight: &Datum| set_weight(vector, weight, |_| true)),
    scalar!("tsvector_setweight_by_filter", |vector: &TsVector, weight: &Datum, lexemes: &ArrayValue| {
        let chosen = stripped(lexemes.texts());
        set_weight(vector, weight, |lexeme| chosen.contains(lexeme))
    }),
    scalar!("tsvector_delete_str", |vector: &TsVector, lexeme: &str| delete(vector, &stripped([lexeme]))),
    scalar!("tsvector_delete_arr", |vector: &TsVector, lexemes: &ArrayValue| delete(
        vector,
        &stripped(lexemes.texts())
    )),
    scalar!("tsvector_filter", |vector: &TsVector, weights: &ArrayValue| filter(vector, weights)),
    scalar!("tsvector_to_array", |vector: &TsVector| Datum::array(
        SqlType::TEXT,
        vector.lexemes().map(Datum::text).collect()
    )),
    scalar!("array_to_tsvector", |lexemes: &ArrayValue| from_array(lexemes)),
];

pub(super) const QUERIES: Table = &[
    scalar!("ts_match_vq", |vector: &TsVector, query: &TsQuery| query.matches(vector)),
    scalar!("ts_match_qv", |query: &TsQuery, vector: &TsVector| query.matches(vector)),
    scalar!("ts_match_tq", |call; text: &str, query: &TsQuery| query.matches(&configured(call, &[])?.0.vector([text]))),
    scalar!("ts_match_tt", |call; text: &str, words: &str| {
        let (config, _) = configured(call, &[])?;
        TsQuery(config.query(&Term::plain(words), false)?).matches(&config.vector([text]))
    }),
    scalar!("tsquery_and", |a: &TsQuery, b: &TsQuery| join(a, Operator::And, b)),
    scalar!("tsquery_or", |a: &TsQuery, b: &TsQuery| join(a, Operator::Or, b)),
    scalar!("tsquery_phrase", |a: &TsQuery, b: &TsQuery| join(a, Operator::Phrase(1), b)),
    scalar!("tsquery_phrase_distance", |a: &TsQuery, b: &TsQuery, distance: i64| join(
        a,
        Operator::phrase(distance)?,
        b
    )),
    scalar!("tsquery_not", |query: &TsQuery| Node::not(query.0.clone()).map(TsQuery)),
    scalar!("tsquery_rewrite", |query: &Datum, target: &Datum, substitute: &Datum| {
        if <&TsQuery>::from_datum(target)?.0.is_none() {
            return Ok(query.clone());
        }
        let mut rewriter = Rewriter::new(query)?;
        rewriter.apply(target, substitute)?;
        rewriter.finish()
    }),
    scalar!("tsquery_numnode", |query: &TsQuery| query.nodes().count() as i32),
    scalar!("tsq_mcontains", |a: &TsQuery, b: &TsQuery| has_all_lexemes(a, b)),
    scalar!("tsq_mcontained", |a: &TsQuery, b: &TsQuery| has_all_lexemes(b, a)),
    scalar!("tsquerytree", |call; query: &TsQuery| match query.0.as_ref().map(Node::indexable).transpose()? {
        Some(None) => "T".to_owned(),
        indexable => Datum::custom(TsQuery(indexable.flatten())).text_form(SqlType::TSQUERY, call.ctx)?,
    }),
];

/// The first argument of each is an optional configuration.
pub(super) const CONVERSIONS: Table = &[
    ("to_tsvector", to_vector),
    ("to_tsvector_byid", to_vector),
    ("json_string_to_tsvector", json_to_vector),
    ("json_string_to_tsvector_byid", json_to_vector),
    ("jsonb_string_to_tsvector", json_to_vector),
    ("jsonb_string_to_tsvector_byid", json_to_vector),
    ("json_to_tsvector", json_to_vector),
    ("json_to_tsvector_byid", json_to_vector),
    ("jsonb_to_tsvector", json_to_vector),
    ("jsonb_to_tsvector_byid", json_to_vector),
    ("to_tsquery", |call, args| to_query(call, args, query_text::parse)),
    ("to_tsquery_byid", |call, args| to_query(call, args, query_text::parse)),
    ("websearch_to_tsquery", |call, args| to_query(call, args, query_text::parse_web_search)),
    ("websearch_to_tsquery_byid", |call, args| to_query(call, args, query_text::parse_web_search)),
    ("plainto_tsquery", words_to_query::<false>),
    ("plainto_tsquery_byid", words_to_query::<false>),
    ("phraseto_tsquery", words_to_query::<true>),
    ("phraseto_tsquery_byid", words_to_query::<true>),
    ("ts_headline", text_headline::<false>),
    ("ts_headline_opt", text_headline::<false>),
    ("ts_headline_byid", text_headline::<false>),
    ("ts_headline_byid_opt", text_headline::<false>),
    ("ts_headline_18", text_headline::<true>),
    ("ts_headline_json_18", json_headline::<true>),
    ("ts_headline_json", json_headline::<false>),
    ("ts_headline_json_opt", json_headline::<false>),
    ("ts_headline_json_byid", json_headline::<false>),
    ("ts_headline_json_byid_opt", json_headline::<false>),
    ("ts_headline_jsonb", json_headline::<false>),
    ("ts_headline_jsonb_opt", json_headline::<false>),
    ("ts_headline_jsonb_byid", json_headline::<false>),
    ("ts_headline_jsonb_byid_opt", json_headline::<false>),
    scalar!("get_current_ts_config", |call; | OidArg(config::current(call.ctx)?.0)),
    scalar!("ts_lexize", |call; dictionary: OidArg, word: &str| {
        Dictionary::by_oid(Oid(dictionary.0), call.ctx)?.lexize(word).map_or(Datum::Null, Outcome::into_array)
    }),
    ("unaccent_dict", unaccent),
];

pub(super) const SET_FUNCTIONS: SetTable = &[
    ("tsvector_unnest", |_, args| Ok(rows(<&TsVector>::from_datum(args[0])?.entries().map(entry_row).collect()))),
    ("sql6183", debug),
    ("sql6184", debug),
    ("ts_parse_byname", tokens),
    ("ts_parse_byid", tokens),
    ("ts_token_type_byname", token_types),
    ("ts_token_type_byid", token_types),
];

/// `unaccent([dictionary,] text)`.
fn unaccent(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let text = <&str>::from_datum(args[args.len() - 1])?;
    let Datum::Oid(dictionary) = args[0] else { return Ok(Datum::text(crate::unaccent::unaccent(text))) };
    let changed = Dictionary::by_oid(Oid(*dictionary), call.ctx)?.lexize(text).and_then(Outcome::into_text);
    Ok(Datum::text(changed.as_deref().unwrap_or(text)))
}

fn tokens(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Rows> {
    check_parser(args[0])?;
    let row = |token: parser::Token<'_>| vec![Datum::Int4(token.kind as i32), Datum::text(token.text)];
    let tokens = parser::tokenize(FromDatum::from_datum(args[1])?, call.ctx.environment.text_search_rules());
    Ok(rows(tokens.into_iter().map(row).collect()))
}

fn token_types(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Rows> {
    check_parser(args[0])?;
    let row = |(id, (alias, description))| vec![Datum::Int4(id), Datum::text(alias), Datum::text(description)];
    Ok(rows((1..).zip(parser::KIND_NAMES).map(row).collect()))
}

/// `ts_debug`: each token with its kind, its dictionary and its lexemes.
fn debug(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Rows> {
    let (config, args) = configured(call, args)?;
    let row = |token: parser::Token<'_>| {
        let (alias, description) = parser::KIND_NAMES[token.kind as usize - 1];
        let first = config
            .dictionaries(token)
            .find_map(|(oid, it)| Some((Datum::Oid(oid.0), it.lexize(token.text)?.into_array())));
        let (dictionary, lexemes) = first.unzip();
        let oids = config.dictionaries(token).map(|(oid, _)| Datum::Oid(oid.0));
        let dictionaries = Datum::array(SqlType::REGDICTIONARY, oids.collect());
        let texts = [alias, description, token.text].map(Datum::text);
        texts.into_iter().chain([dictionaries, dictionary.unwrap_or_default(), lexemes.unwrap_or_default()]).collect()
    };
    Ok(rows(config.tokens(FromDatum::from_datum(args[0])?).into_iter().map(row).collect()))
}

/// Accepts the name or the OID of the only parser.
fn check_parser(parser: &Datum) -> SqlResult<()> {
    const DEFAULT_PARSER: u32 = text_search::DEFAULT_PARSER.0;
    let shown = match parser {
        Datum::Oid(DEFAULT_PARSER) => return Ok(()),
        Datum::Oid(oid) => format!("with OID {oid}"),
        name => match <&str>::from_datum(name)? {
            "default" | "pg_catalog.default" => return Ok(()),
            name => format!("\"{name}\""),
        },
    };
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search parser {shown} does not exist")))
}

/// The configuration that the first argument names or else the default one, and the other arguments.
fn configured<'a, 'b>(call: &Call<'_>, args: &'a [&'b Datum]) -> SqlResult<(Config, &'a [&'b Datum])> {
    match args {
        [Datum::Oid(oid), rest @ ..] => Ok((Config::by_oid(Oid(*oid), call.ctx)?, rest)),
        _ => Ok((Config::by_oid(config::current(call.ctx)?, call.ctx)?, args)),
    }
}

fn to_vector(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    Ok(Datum::custom(config.vector([<&str>::from_datum(args[0])?])))
}

fn to_query(
    call: &Call<'_>,
    args: &[&Datum],
    parse: fn(&str, types::text_search::Rules, query_text::Normalize<'_>) -> SqlResult<TsQuery>,
) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    let rules = call.ctx.environment.text_search_rules();
    parse(FromDatum::from_datum(args[0])?, rules, &|term| config.query(&term, true)).map(Datum::custom)
}

fn words_to_query<const AS_PHRASE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    Ok(Datum::custom(TsQuery(config.query(&Term::plain(FromDatum::from_datum(args[0])?), AS_PHRASE)?)))
}

fn text_headline<const IS_VERSION_18: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    let mut options = Options::parse(args.get(2).map_or(Ok(""), |options| FromDatum::from_datum(options))?, call.ctx)?;
    options.has_minimal_covers = IS_VERSION_18;
    headline(&config, FromDatum::from_datum(args[0])?, FromDatum::from_datum(args[1])?, &options, call.ctx)
        .map(Datum::text)
}

/// Replaces each string of a json or jsonb document by its headline.
fn json_headline<const IS_VERSION_18: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    let mut options = Options::parse(args.get(2).map_or(Ok(""), |options| FromDatum::from_datum(options))?, call.ctx)?;
    options.has_minimal_covers = IS_VERSION_18;
    let (query, source) = (FromDatum::from_datum(args[1])?, args[0].text_form(SqlType::JSON, call.ctx)?);
    let text = map_strings(&types::json::parse(&source)?, &|text| headline(&config, text, query, &options, call.ctx))?;
    Datum::parse(&text, call.result, call.ctx)
}

/// The compact JSON text of a node, with `map` applied to its string values.
fn map_strings(node: &types::json::Node<'_>, map: &dyn Fn(&str) -> SqlResult<String>) -> SqlResult<String> {
    let quoted = |text: &str| Jsonb::String(text.into()).to_string();
    let joined = |parts: SqlResult<Vec<String>>| parts.map(|parts| parts.join(","));
    Ok(match &node.kind {
        NodeKind::String(text) => quoted(&map(text)?),
        NodeKind::Array(elements) => {
            format!("[{}]", joined(elements.iter().map(|element| map_strings(element, map)).collect())?)
        }
        NodeKind::Object(pairs) => {
            let members = pairs.iter().map(|(key, value)| Ok(format!("{}:{}", quoted(key), map_strings(value, map)?)));
            format!("{{{}}}", joined(members.collect())?)
        }
        _ => node.text.to_owned(),
    })
}

/// Indexes the parts of a json or jsonb document that the optional filter names; by default its strings.
fn json_to_vector(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (config, args) = configured(call, args)?;
    let flags = match args.get(1).map(|filter| <&Jsonb>::from_datum(filter)).transpose()? {
        None => vec!["string".to_owned()],
        Some(Jsonb::Array(flags)) => flags.iter().map(json_flag).collect::<SqlResult<_>>()?,
        Some(Jsonb::Object(_)) => {
            let message = "wrong flag type, only arrays and scalars are allowed";
            return Err(SqlError::invalid_parameter(message));
        }
        Some(flag) => vec![json_flag(flag)?],
    };
    let source = args[0].text_form(SqlType::JSON, call.ctx)?;
    let (root, mut texts) = (types::json::parse(&source)?, Vec::new());
    collect_texts(
        &root,
        &|kind| flags.iter().inspect(|_| interrupt::advance(4)).any(|flag| flag == kind || flag == "all"),
        &mut texts,
    );
    Ok(Datum::custom(config.vector(texts)))
}

fn json_flag(flag: &Jsonb) -> SqlResult<String> {
    let message = match flag {
        Jsonb::String(name) => {
            let lower = name.to_ascii_lowercase();
            if ["string", "numeric", "boolean", "key", "all"].contains(&lower.as_str()) {
                return Ok(lower);
            }
            format!("wrong flag in flag array: \"{name}\"")
        }
        _ => "flag array element is not a string".to_owned(),
    };
    Err(SqlError::invalid_parameter(message)
        .with_hint("Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\"."))
}

fn collect_texts<'a>(node: &'a types::json::Node<'_>, is_wanted: &dyn Fn(&str) -> bool, texts: &mut Vec<&'a str>) {
    match &node.kind {
        NodeKind::String(text) if is_wanted("string") => texts.push(text),
        NodeKind::Number if is_wanted("numeric") => texts.push(node.text),
        NodeKind::Bool(_) if is_wanted("boolean") => texts.push(node.text),
        NodeKind::Array(elements) => elements.iter().for_each(|element| collect_texts(element, is_wanted, texts)),
        NodeKind::Object(pairs) => {
            for (key, value) in pairs {
                texts.extend(is_wanted("key").then_some(&key[..]));
                collect_texts(value, is_wanted, texts);
            }
        }
        _ => {}
    }
}

fn join(a: &TsQuery, operator: Operator, b: &TsQuery) -> SqlResult<TsQuery> {
    Node::join(a.0.clone(), operator, b.0.clone()).map(TsQuery)
}

fn has_all_lexemes(a: &TsQuery, b: &TsQuery) -> bool {
    let own = stripped(a.terms().map(|term| &term.lexeme[..]));
    b.terms().all(|term| own.contains(&term.lexeme))
}

fn stripped<'a>(lexemes: impl IntoIterator<Item = &'a str>) -> TsVector {
    TsVector::new(lexemes.into_iter().map(|lexeme| Entry { lexeme: lexeme.to_owned(), positions: Vec::new() }))
}

fn from_array(lexemes: &ArrayValue) -> SqlResult<TsVector> {
    if lexemes.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "lexeme array may not contain nulls"));
    }
    if lexemes.texts().any(str::is_empty) {
        return Err(SqlError::new(
            sqlstate::ZERO_LENGTH_CHARACTER_STRING,
            "lexeme array may not contain empty strings",
        ));
    }
    Ok(stripped(lexemes.texts()))
}

fn weight(letter: &Datum) -> SqlResult<u8> {
    let Datum::Text(letter) = letter else {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "weight array may not contain nulls"));
    };
    let weight = letter.chars().next().and_then(lexeme::weight_of);
    weight.ok_or_else(|| SqlError::invalid_parameter(format!("unrecognized weight: \"{letter}\"")))
}

fn set_weight(vector: &TsVector, letter: &Datum, is_chosen: impl Fn(&str) -> bool) -> SqlResult<TsVector> {
    let weight = weight(letter)?;
    Ok(TsVector::new(vector.entries().map(|entry| match is_chosen(entry.lexeme) {
        true => entry.with_positions(|position| Some(Position { weight, ..position })),
        false => entry.with_positions(Some),
    })))
}

fn delete(vector: &TsVector, unwanted: &TsVector) -> TsVector {
    let kept = vector.entries().filter(|entry| !unwanted.contains(entry.lexeme));
    TsVector::new(kept.map(|entry| entry.with_positions(Some)))
}

fn filter(vector: &TsVector, letters: &ArrayValue) -> SqlResult<TsVector> {
    let mut is_wanted = [false; WEIGHT_LETTERS.len()];
    for letter in &letters.elements {
        is_wanted[usize::from(weight(letter)?)] = true;
    }
    let wanted = |position: Position| is_wanted[usize::from(position.weight)].then_some(position);
    let filtered = vector.entries().map(|entry| entry.with_positions(wanted));
    Ok(TsVector::new(filtered.filter(|entry| !entry.positions.is_empty())))
}

fn entry_row(entry: EntryRef<'_>) -> Vec<Datum> {
    let array = |ty, element: fn(&Position) -> Datum| match entry.positions[..] {
        [] => Datum::Null,
        _ => Datum::array(ty, entry.positions.iter().map(element).collect()),
    };
    vec![
        Datum::text(entry.lexeme),
        array(SqlType::INT2, |position| Datum::Int2(position.index as i16)),
        array(SqlType::TEXT, |position| Datum::text(WEIGHT_LETTERS[usize::from(position.weight)].to_string())),
    ]
}
