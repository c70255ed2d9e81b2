//! Parses the definitions of tables and indexes.
//!
//! `sqlparser` gets each column and constraint on its own, so that a clause which it does not know costs only that clause.

use sqlparser::ast::{
    AlterTableOperation, ColumnOption, Expr, ForeignKeyConstraint, FunctionArguments, Ident, IndexColumn, ObjectName,
    Statement, TableConstraint,
};
use sqlparser::dialect::{MySqlDialect, SQLiteDialect};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use super::types::DeclaredType;
use crate::Dialect;

const CONSTRAINT_WORDS: [&str; 5] = ["constraint", "primary", "unique", "foreign", "check"];
/// These are ordinary names in SQLite.
const INDEX_WORDS: [&str; 5] = ["key", "index", "fulltext", "spatial", "period"];

/// The words that end the type of a column, besides those of a constraint.
const OPTION_WORDS: [&str; 11] = [
    "not",
    "null",
    "default",
    "references",
    "collate",
    "generated",
    "as",
    "auto_increment",
    "comment",
    "on",
    "invisible",
];

#[derive(Clone, Debug, Default)]
pub struct TableDefinition {
    pub columns: Vec<ColumnDefinition>,
    pub primary_key: Vec<String>,
    pub rules: Vec<Rule>,
    /// The next value of the counter that fills an automatic column.
    pub next_id: i128,
    /// The clauses that have no translation.
    pub left_out: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct ColumnDefinition {
    pub name: String,
    pub ty: DeclaredType,
    pub not_null: bool,
    pub auto_increment: bool,
    pub default: Option<Expr>,
    pub generated: Option<Expr>,
    pub comment: Option<String>,
}

/// What is added to a table after its rows.
#[derive(Clone, Debug)]
pub enum Rule {
    Index { name: Option<String>, unique: bool, columns: Vec<IndexColumn>, predicate: Option<Expr> },
    Check(Expr),
    ForeignKey(ForeignKeyConstraint),
}

/// The name of an object as a statement has it. In MySQL, two names may differ only in case.
pub struct SpelledName {
    /// In lower case.
    pub qualifier: Option<String>,
    pub spelling: String,
}

impl SpelledName {
    fn at_start_of(tokens: &[Token]) -> Option<SpelledName> {
        let (qualifier, name) = match tokens {
            [qualifier, Token::Period, name, ..] => (name_of(qualifier), name),
            _ => (None, tokens.first()?),
        };
        Some(SpelledName { qualifier, spelling: spelling_of(name)?.to_owned() })
    }
}

/// The tokens of one statement.
pub struct Definition {
    dialect: Dialect,
    tokens: Vec<Token>,
}

impl Definition {
    pub fn tokenize(text: &str, dialect: Dialect) -> Result<Definition, String> {
        let located = Tokenizer::new(grammar(dialect), text).tokenize_with_location().map_err(|error| error.message)?;
        let mut tokens: Vec<Token> = match dialect {
            Dialect::MySql => located.into_iter().map(|it| it.token).collect(),
            Dialect::Sqlite => with_integers_decoded(located),
        };
        tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
        // Under MySQL's mode ANSI_QUOTES, double quotes enclose names. The name of the object shows the mode.
        let has_ansi_quotes = tokens.windows(2).any(|pair| {
            is_word(&pair[0], &["table", "exists", "index"]) && matches!(pair[1], Token::DoubleQuotedString(_))
        });
        for token in &mut tokens {
            *token = match &*token {
                Token::DoubleQuotedString(name) if has_ansi_quotes => Token::make_word(name, Some('`')),
                Token::NationalStringLiteral(text) => Token::SingleQuotedString(text.clone()),
                _ => continue,
            };
        }
        Ok(Definition { dialect, tokens })
    }

    /// The name that follows a keyword, without its qualifier.
    pub fn name_after(&self, keyword: &str) -> Option<String> {
        self.after(keyword).map(|(name, _)| name)
    }

    /// The object that follows a keyword.
    pub fn object_after(&self, keyword: &str) -> Option<SpelledName> {
        SpelledName::at_start_of(self.tokens_after(keyword)?)
    }

    /// The objects that a DROP statement lists after a keyword.
    pub fn objects_after(&self, keyword: &str) -> Option<Vec<SpelledName>> {
        split_list(self.tokens_after(keyword)?).0.into_iter().map(SpelledName::at_start_of).collect()
    }

    fn tokens_after(&self, keyword: &str) -> Option<&[Token]> {
        let mut rest = &self.tokens[self.tokens.iter().position(|token| is_word(token, &[keyword]))? + 1..];
        while let [first, tail @ ..] = rest
            && is_word(first, &["if", "not", "exists"])
        {
            rest = tail;
        }
        Some(rest)
    }

    fn after(&self, keyword: &str) -> Option<(String, &[Token])> {
        match self.tokens_after(keyword)? {
            [_, Token::Period, name, tail @ ..] | [name, tail @ ..] => Some((name_of(name)?, tail)),
            [] => None,
        }
    }

    pub fn create_table(&self) -> Option<(String, TableDefinition)> {
        let (name, [Token::LParen, rest @ ..]) = self.after("table")? else { return None };
        let (elements, options) = split_list(rest);
        // MySQL takes the columns or the rows of these forms from another table.
        let is_derived = self.dialect == Dialect::MySql && is_word(rest.first()?, &["like", "select"]);
        if is_derived || options.iter().any(|token| is_word(token, &["select", "table"])) {
            return None;
        }
        let mut table = TableDefinition::default();
        elements.into_iter().try_for_each(|element| self.add_element(element, &mut table))?;
        table.read_counter(options);
        // SQLite fills such a key with the row's id.
        if let ([key], Dialect::Sqlite) = (&table.primary_key[..], self.dialect) {
            let is_row_id = |column: &&mut ColumnDefinition| column.name == *key && column.ty.name == "integer";
            table.columns.iter_mut().filter(is_row_id).for_each(|column| column.auto_increment = true);
        }
        Some((name, table))
    }

    /// Applies the forms with which phpMyAdmin adds keys and counters at the end of a dump.
    pub fn alter_table(&self, table: &mut TableDefinition) -> Option<()> {
        for action in split_list(self.after("table")?.1).0 {
            let (first, rest) = action.split_first()?;
            if is_word(first, &["modify"]) {
                let column = self.column(rest, table)?;
                let old = table.columns.iter_mut().find(|old| old.name == column.name)?;
                *old = column;
            } else if is_word(first, &["auto_increment"]) {
                table.read_counter(action);
            } else if !is_word(first, &["disable", "enable"]) {
                let operation = self.parser(action).parse_alter_table_operation().ok()?;
                let AlterTableOperation::AddConstraint { constraint, .. } = operation else { return None };
                table.add_constraint(constraint);
            }
        }
        Some(())
    }

    /// With the name of the table.
    pub fn create_index(&self) -> Option<(String, Rule)> {
        let Statement::CreateIndex(index) = self.parser(&self.tokens).parse_statement().ok()? else { return None };
        let (name, unique) = (index.name.as_ref().map(last_name), index.unique);
        let rule = Rule::Index { name, unique, columns: index.columns, predicate: index.predicate };
        Some((last_name(&index.table_name), rule))
    }

    fn parser(&self, tokens: &[Token]) -> Parser<'static> {
        Parser::new(grammar(self.dialect)).with_tokens(tokens.to_vec())
    }

    fn add_element(&self, tokens: &[Token], table: &mut TableDefinition) -> Option<()> {
        let first = tokens.first()?;
        if !(is_word(first, &CONSTRAINT_WORDS) || self.dialect == Dialect::MySql && is_word(first, &INDEX_WORDS)) {
            let column = self.column(tokens, table)?;
            table.columns.push(column);
            return Some(());
        }
        // SQLite allows AUTOINCREMENT within the parentheses of a primary key.
        let tokens: Vec<Token> = tokens.iter().filter(|token| !is_word(token, &["autoincrement"])).cloned().collect();
        let mut parser = self.parser(&tokens);
        match parser.parse_optional_table_constraint() {
            Ok(Some(constraint)) => {
                table.add_constraint(constraint);
                table.leave_out(&tokens[parser.index().min(tokens.len())..], "a constraint");
            }
            _ => table.leave_out(&tokens, "a constraint"),
        }
        Some(())
    }

    fn column(&self, tokens: &[Token], table: &mut TableDefinition) -> Option<ColumnDefinition> {
        let (name, rest) = tokens.split_first()?;
        let is_option = |at: &usize| {
            let names_character_set =
                is_word(&rest[*at], &["character"]) && rest.get(*at + 1).is_some_and(|it| is_word(it, &["set"]));
            names_character_set || is_word(&rest[*at], &OPTION_WORDS) || is_word(&rest[*at], &CONSTRAINT_WORDS)
        };
        let (ty, mut options) = rest.split_at((0..rest.len()).find(is_option).unwrap_or(rest.len()));
        let mut column = ColumnDefinition { name: name_of(name)?, ty: declared_type(ty), ..Default::default() };
        if self.dialect == Dialect::MySql && column.ty.name == "serial" {
            (column.auto_increment, column.not_null) = (true, true);
            table.rules.push(Rule::index(true, vec![Ident::new(&column.name).into()]));
        }
        let (subject, mut unknown) = (format!("column {}", column.name), Vec::new());
        while let [first, tail @ ..] = options {
            let mut parser = self.parser(options);
            options = if is_word(first, &["constraint"]) {
                tail.get(1..)?
            } else if let Ok(Some(option)) = parser.parse_optional_column_option() {
                self.add_option(option, &mut column, table);
                options.get(parser.index()..).unwrap_or_default()
            } else {
                unknown.push(first.clone());
                tail
            };
        }
        table.leave_out(&unknown, &subject);
        Some(column)
    }

    fn add_option(&self, option: ColumnOption, column: &mut ColumnDefinition, table: &mut TableDefinition) {
        let own = Ident::new(&column.name);
        match option {
            ColumnOption::NotNull => column.not_null = true,
            ColumnOption::Default(value) => column.default = Some(value),
            ColumnOption::Generated { generation_expr, .. } => column.generated = generation_expr,
            ColumnOption::Comment(text) => column.comment = Some(text),
            ColumnOption::PrimaryKey(_) => table.primary_key = vec![column.name.clone()],
            ColumnOption::Unique(_) => table.rules.push(Rule::index(true, vec![own.into()])),
            ColumnOption::ForeignKey(key) => {
                table.rules.push(Rule::ForeignKey(ForeignKeyConstraint { columns: vec![own], ..key }));
            }
            // MariaDB's spelling of the type JSON.
            ColumnOption::Check(check) if check.expr.to_string().starts_with("json_valid(`") => {
                column.ty.name = "json".to_owned();
            }
            ColumnOption::Check(check) => table.rules.push(Rule::Check(*check.expr)),
            ColumnOption::DialectSpecific(tokens) => {
                column.auto_increment |= tokens.iter().any(|token| is_word(token, &["auto_increment"]));
            }
            // Collations are dropped without a note: every text column of MySQL has one, and the manual explains the
            // difference.
            ColumnOption::Collation(_) if self.dialect == Dialect::MySql => {}
            ColumnOption::Null | ColumnOption::CharacterSet(_) => {}
            other => table.left_out.push(format!("{other} of column {}", column.name)),
        }
    }
}

impl TableDefinition {
    fn add_constraint(&mut self, constraint: TableConstraint) {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                self.primary_key = key.columns.iter().map(key_column).collect();
                if key.columns.iter().any(|column| prefix_length(column).is_some()) {
                    self.rules.push(Rule::index(true, key.columns));
                }
            }
            TableConstraint::Unique(key) => self.rules.push(Rule::index(true, key.columns)),
            TableConstraint::Index(index) => self.rules.push(Rule::index(false, index.columns)),
            TableConstraint::ForeignKey(key) => self.rules.push(Rule::ForeignKey(key)),
            TableConstraint::Check(check) if check.enforced != Some(false) => self.rules.push(Rule::Check(*check.expr)),
            other => self.left_out.push(other.to_string()),
        }
    }

    /// Finds `AUTO_INCREMENT = n` among the table's options.
    fn read_counter(&mut self, options: &[Token]) {
        for option in options.windows(3) {
            if let [name, Token::Eq, Token::Number(next, _)] = option
                && is_word(name, &["auto_increment"])
            {
                self.next_id = next.parse().unwrap_or(0);
            }
        }
    }

    fn leave_out(&mut self, tokens: &[Token], of: &str) {
        let text = tokens.iter().map(Token::to_string).collect::<Vec<_>>().join(" ");
        self.left_out.extend((!tokens.is_empty()).then(|| format!("{text} of {of}")));
    }
}

impl Rule {
    /// The server names it, because MySQL's names are unique only within their table.
    fn index(unique: bool, columns: Vec<IndexColumn>) -> Rule {
        Rule::Index { name: None, unique, columns, predicate: None }
    }
}

/// The column of a key. MySQL may add the length of a prefix, and SQLite a collation.
pub fn key_column(column: &IndexColumn) -> String {
    let mut expr = &column.column.expr;
    if let Expr::Collate { expr: inner, .. } = expr {
        expr = inner;
    }
    match expr {
        Expr::Identifier(name) => name.value.to_lowercase(),
        Expr::Function(prefix) => last_name(&prefix.name),
        other => other.to_string().trim_matches('\'').to_lowercase(),
    }
}

/// The length in a key of MySQL such as `name(10)`.
pub fn prefix_length(column: &IndexColumn) -> Option<u32> {
    let Expr::Function(prefix) = &column.column.expr else { return None };
    let FunctionArguments::List(list) = &prefix.args else { return None };
    list.args.first()?.to_string().parse().ok()
}

pub fn last_name(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(|name| name.value.to_lowercase()).unwrap_or_default()
}

fn grammar(dialect: Dialect) -> &'static dyn sqlparser::dialect::Dialect {
    match dialect {
        Dialect::MySql => &MySqlDialect {},
        Dialect::Sqlite => &SQLiteDialect {},
    }
}

/// In SQLite, `0x31` and `0X31` are integers. The token of the first differs only in its length from that of the blob `x'31'`,
/// and the second is split into a number and a word.
fn with_integers_decoded(located: Vec<TokenWithSpan>) -> Vec<Token> {
    let integer = |digits: &str| {
        let number = u64::from_str_radix(&digits.replace('_', ""), 16).ok()?;
        Some(Token::Number(number.cast_signed().to_string(), false))
    };
    let mut tokens: Vec<Token> = Vec::new();
    for TokenWithSpan { token, span } in located {
        let follows_zero = matches!(tokens.last(), Some(Token::Number(digits, _)) if digits == "0");
        if let Token::HexStringLiteral(digits) = &token
            && span.end.column == span.start.column + ("0x".len() + digits.len()) as u64
            && let Some(number) = integer(digits.as_str())
        {
            tokens.push(number);
        } else if let Token::Word(word) = &token
            && follows_zero
            && let Some(digits) = word.value.strip_prefix('X')
            && let Some(number) = integer(digits)
        {
            tokens.pop();
            tokens.push(number);
        } else {
            tokens.push(token);
        }
    }
    tokens
}

fn is_word(token: &Token, words: &[&str]) -> bool {
    let is_listed = |text: &str| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    matches!(token, Token::Word(word) if word.quote_style.is_none() && is_listed(&word.value))
}

/// Both systems ignore the case of names, so they become lower case, which needs no quotes.
fn name_of(token: &Token) -> Option<String> {
    spelling_of(token).map(str::to_lowercase)
}

fn spelling_of(token: &Token) -> Option<&str> {
    match token {
        Token::Word(word) => Some(word.value.as_str()),
        Token::SingleQuotedString(name) | Token::DoubleQuotedString(name) => Some(name.as_str()),
        _ => None,
    }
}

/// Splits at the commas outside parentheses, up to a closing one. Also returns what follows that.
fn split_list(tokens: &[Token]) -> (Vec<&[Token]>, &[Token]) {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (position, token) in tokens.iter().enumerate() {
        match token {
            Token::Comma | Token::RParen if depth == 0 => {
                items.push(&tokens[start..position]);
                start = position + 1;
                if *token == Token::RParen {
                    return (items, &tokens[start..]);
                }
            }
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            _ => {}
        }
    }
    items.push(&tokens[start..]);
    (items, &[])
}

/// SQLite takes any words for a type.
fn declared_type(tokens: &[Token]) -> DeclaredType {
    let (mut ty, mut words) = (DeclaredType::default(), Vec::new());
    for token in tokens {
        match token {
            _ if is_word(token, &["unsigned", "zerofill"]) => ty.is_unsigned = true,
            Token::Word(word) => words.push(word.value.to_lowercase()),
            Token::Number(argument, _) | Token::SingleQuotedString(argument) => ty.arguments.push(argument.clone()),
            _ => {}
        }
    }
    DeclaredType { name: words.join(" "), ..ty }
}
