//! Host rules in the format of `pg_hba.conf`: the first rule that matches a login decides how it is authenticated.

use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::IpNet;

use crate::jwt::Provider;
use crate::{Error, NODE_NAME, Result};

/// What is known about a client before it is authenticated.
#[derive(Clone, Copy, Debug, Default)]
pub struct Login<'a> {
    pub user: &'a str,
    /// `None` on the HTTP port, where only rules for `all` databases match.
    pub database: Option<&'a str>,
    /// The roles of which the user is a direct or indirect member.
    pub groups: &'a [String],
    pub address: Option<IpAddr>,
    pub is_tls: bool,
    /// The common name of the client's verified certificate.
    pub certificate_name: Option<&'a str>,
    /// On a Unix socket, the client's user in the operating system. It is empty if that user has no name.
    pub system_user: Option<&'a str>,
}

/// How a client proves its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Its certificate has already proved it.
    Certificate,
    Password,
    /// Like [`Method::Password`], but a role's MD5 hash is accepted too.
    Md5,
    /// The operating system has already proved it.
    Peer,
    /// A role without a password is admitted without one.
    PasswordIfSet,
    /// A JSON Web Token, sent in place of a password.
    Token,
}

#[derive(Debug)]
pub(crate) struct HostRules {
    rules: Vec<Rule>,
    /// The error of the first `local` rule that is not supported. It refuses the local logins that reach it. It does not make
    /// the file invalid, because a node without a socket may use PostgreSQL's file as it is.
    local_error: Option<String>,
}

#[derive(Debug)]
struct Rule {
    /// It matches connections over the Unix socket, and no others.
    is_local: bool,
    /// `None` matches connections with and without TLS.
    tls: Option<bool>,
    databases: Vec<Name>,
    users: Vec<Name>,
    /// `None` matches every address.
    network: Option<IpNet>,
    /// `None` rejects.
    method: Option<Method>,
    certificate: CertificateCheck,
    /// Present exactly with [`Method::Token`].
    provider: Option<Provider>,
}

#[derive(Debug)]
enum Name {
    All,
    Exact(String),
    /// `+group`
    MemberOf(String),
    SameUser,
    SameRole,
    /// Physical replication, which Cairn does not have.
    Replication,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CertificateCheck {
    None,
    Issuer,
    IssuerAndName,
}

/// An element of a comma-separated field. Quotes take the special meaning from keywords.
#[derive(Default)]
struct Word {
    text: String,
    is_quoted: bool,
}

impl Login<'_> {
    pub(crate) fn has_own_certificate(&self) -> bool {
        self.certificate_name == Some(self.user) && self.user != NODE_NAME
    }

    pub(crate) fn is_own_system_user(&self) -> bool {
        self.system_user == Some(self.user)
    }

    /// True if no other machine can read what the client sends.
    fn is_private(&self) -> bool {
        self.is_tls || self.system_user.is_some() || self.address.is_some_and(|it| it.to_canonical().is_loopback())
    }

    fn is_member_of(&self, group: &str) -> bool {
        self.user == group || self.groups.iter().any(|name| name == group)
    }

    /// For errors, in PostgreSQL's words.
    pub(crate) fn describe(&self) -> String {
        let host = self.address.map_or_else(|| "[local]".to_owned(), |address| address.to_canonical().to_string());
        let database = self.database.map(|name| format!(", database \"{name}\"")).unwrap_or_default();
        let encryption = if self.is_tls { "SSL encryption" } else { "no encryption" };
        format!("host \"{host}\", user \"{}\"{database}, {encryption}", self.user)
    }
}

impl HostRules {
    /// `trust` is an error unless `may_trust`.
    pub fn parse(text: &str, may_trust: bool) -> Result<HostRules> {
        let (mut rules, mut local_error) = (Vec::new(), None);
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let at_line = |why: Error| format!("line {}: {why}", index + 1);
            let fields = split_fields(line).map_err(|why| Error::new(at_line(why)))?;
            let is_local = fields.first().is_some_and(|kind| matches!(single(kind), Ok("local")));
            match Rule::parse(&fields, may_trust).map_err(at_line) {
                _ if is_local && local_error.is_some() => {}
                Ok(rule) => rules.extend(rule),
                Err(why) if is_local => local_error = Some(why),
                Err(why) => return Err(Error::new(why)),
            }
        }
        if rules.is_empty() {
            return Err(Error::new(
                local_error.unwrap_or_else(|| "the file has no rule, so no client could log in".to_owned()),
            ));
        }
        Ok(HostRules { rules, local_error })
    }

    /// The error is the message for the client.
    pub fn method_for(&self, login: &Login<'_>) -> Result<Method> {
        let Some(rule) = self.rules.iter().find(|rule| rule.matches(login)) else {
            if let (Some(why), Some(_)) = (&self.local_error, login.system_user) {
                return Err(Error::new(format!("pg_hba.conf, {why}")));
            }
            return Err(Error::new(format!("no pg_hba.conf entry for {}", login.describe())));
        };
        let Some(method) = rule.method else {
            return Err(Error::new(format!("pg_hba.conf rejects connection for {}", login.describe())));
        };
        if rule.certificate != CertificateCheck::None && login.certificate_name.is_none() {
            return Err(Error::new("connection requires a valid client certificate"));
        }
        if rule.certificate == CertificateCheck::IssuerAndName && !login.has_own_certificate() {
            return Err(Error::new(format!("certificate authentication failed for user \"{}\"", login.user)));
        }
        if method == Method::Peer && !login.is_own_system_user() {
            return Err(Error::new(format!("Peer authentication failed for user \"{}\"", login.user)));
        }
        if method == Method::Token && !login.is_private() {
            return Err(Error::new(format!("a token requires TLS; connection rejected for {}", login.describe())));
        }
        Ok(method)
    }

    pub fn provider_for(&self, login: &Login<'_>) -> Option<&Provider> {
        self.rules.iter().find(|rule| rule.matches(login))?.provider.as_ref()
    }

    /// The files with the keys of identity providers, as the rules name them.
    pub fn key_files(&self) -> Vec<PathBuf> {
        self.rules.iter().filter_map(|rule| Some(rule.provider.as_ref()?.key_file.clone())).collect()
    }
}

impl Rule {
    /// `None` for an empty line.
    fn parse(fields: &[Vec<Word>], may_trust: bool) -> Result<Option<Rule>> {
        let Some((kind, rest)) = fields.split_first() else { return Ok(None) };
        let is_local = single(kind)? == "local";
        let tls = match single(kind)? {
            "local" | "host" => None,
            "hostssl" => Some(true),
            "hostnossl" => Some(false),
            other => return Err(Error::new(format!("{other:?} is not local, host, hostssl or hostnossl"))),
        };
        let incomplete = || Error::new("a rule needs a type, a database, a user, an address and a method");
        let [databases, users, rest @ ..] = rest else { return Err(incomplete()) };
        let rest: Vec<&str> = rest.iter().map(|field| single(field)).collect::<Result<_>>()?;
        let (network, rest) = if is_local { (None, &rest[..]) } else { parse_network(&rest)? };
        let (method, options) = rest.split_first().ok_or_else(incomplete)?;
        let method = match *method {
            "peer" | "ident" if is_local => Some(Method::Peer),
            name => parse_method(name, may_trust)?,
        };
        let mut certificate = CertificateCheck::None;
        let mut options = options.to_vec();
        let provider = if method == Some(Method::Token) { Some(Provider::take_from(&mut options)?) } else { None };
        for option in options {
            certificate = match option {
                "clientcert=verify-ca" => CertificateCheck::Issuer,
                "clientcert=verify-full" => CertificateCheck::IssuerAndName,
                other => return Err(Error::new(format!("the option {other:?} is not supported"))),
            };
        }
        if method == Some(Method::Certificate) {
            certificate = CertificateCheck::IssuerAndName;
        }
        let databases = databases.iter().map(Name::of_database).collect::<Result<_>>()?;
        let users = users.iter().map(Name::of_user).collect::<Result<_>>()?;
        Ok(Some(Rule { is_local, tls, databases, users, network, method, certificate, provider }))
    }

    fn matches(&self, login: &Login<'_>) -> bool {
        let contains = |network: IpNet| login.address.is_some_and(|address| network.contains(&address.to_canonical()));
        self.is_local == login.system_user.is_some()
            && self.tls.is_none_or(|tls| tls == login.is_tls)
            && self.network.is_none_or(contains)
            && self.databases.iter().any(|name| name.matches(login.database, login))
            && self.users.iter().any(|name| name.matches(Some(login.user), login))
    }
}

impl Name {
    fn of_database(word: &Word) -> Result<Name> {
        match word.text.as_str() {
            "sameuser" if !word.is_quoted => Ok(Name::SameUser),
            "samerole" | "samegroup" if !word.is_quoted => Ok(Name::SameRole),
            "replication" if !word.is_quoted => Ok(Name::Replication),
            _ => Name::of(word),
        }
    }

    fn of_user(word: &Word) -> Result<Name> {
        match word.text.strip_prefix('+') {
            Some(group) if !word.is_quoted => Ok(Name::MemberOf(group.to_owned())),
            _ => Name::of(word),
        }
    }

    fn of(word: &Word) -> Result<Name> {
        match word.text.as_str() {
            text if text.starts_with('/') => Err(Error::new("regular expressions are not supported")),
            text if word.is_quoted => Ok(Name::Exact(text.to_owned())),
            "all" => Ok(Name::All),
            text if text.starts_with('@') => Err(Error::new("lists of names in other files are not supported")),
            text => Ok(Name::Exact(text.to_owned())),
        }
    }

    fn matches(&self, name: Option<&str>, login: &Login<'_>) -> bool {
        match self {
            Name::All => true,
            Name::Exact(exact) => name == Some(exact.as_str()),
            Name::MemberOf(group) => login.is_member_of(group),
            Name::SameUser => name == Some(login.user),
            Name::SameRole => name.is_some_and(|name| login.is_member_of(name)),
            Name::Replication => false,
        }
    }
}

/// Parses `all`, a CIDR block, or an address and a mask. Also returns the remaining fields.
fn parse_network<'f>(fields: &'f [&'f str]) -> Result<(Option<IpNet>, &'f [&'f str])> {
    let Some((address, rest)) = fields.split_first() else { return Ok((None, fields)) };
    if *address == "all" {
        return Ok((None, rest));
    }
    if let Ok(network) = address.parse() {
        return Ok((Some(network), rest));
    }
    let with_mask = || IpNet::with_netmask(address.parse().ok()?, rest.first()?.parse().ok()?).ok();
    match with_mask() {
        Some(network) => Ok((Some(network), &rest[1..])),
        None => {
            Err(Error::new(format!("{address:?} is not all, a network such as 10.0.0.0/8, or an address and a mask")))
        }
    }
}

fn parse_method(name: &str, may_trust: bool) -> Result<Option<Method>> {
    match name {
        "scram-sha-256" => Ok(Some(Method::Password)),
        "md5" => Ok(Some(Method::Md5)),
        "cert" => Ok(Some(Method::Certificate)),
        "jwt" => Ok(Some(Method::Token)),
        "reject" => Ok(None),
        "trust" if may_trust => Ok(Some(Method::PasswordIfSet)),
        "trust" => Err(Error::new("the method trust is not allowed on a secure node")),
        other => Err(Error::new(format!("the method {other:?} is not scram-sha-256, md5, cert, jwt, reject or trust"))),
    }
}

fn single(field: &[Word]) -> Result<&str> {
    match field {
        [word] => Ok(&word.text),
        _ => Err(Error::new("only databases and users may be lists")),
    }
}

/// Splits a line into fields, and each field into its comma-separated words. `#` begins a comment.
fn split_fields(line: &str) -> Result<Vec<Vec<Word>>> {
    let mut fields: Vec<Vec<Word>> = Vec::new();
    let (mut rest, mut continues_list) = (line.trim_start(), false);
    while !rest.is_empty() && !rest.starts_with('#') {
        let word = take_word(&mut rest)?;
        match fields.last_mut().filter(|_| continues_list) {
            Some(list) => list.push(word),
            None => fields.push(vec![word]),
        }
        continues_list = rest.starts_with(',');
        rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
    }
    Ok(fields)
}

fn take_word(rest: &mut &str) -> Result<Word> {
    let mut word = Word { is_quoted: rest.starts_with('"'), ..Word::default() };
    let mut is_in_quotes = false;
    let mut characters = rest.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' if is_in_quotes && characters.next_if(|(_, next)| *next == '"').is_some() => word.text.push('"'),
            '"' => is_in_quotes = !is_in_quotes,
            _ if !is_in_quotes && (character.is_whitespace() || matches!(character, ',' | '#')) => {
                *rest = &rest[at..];
                return Ok(word);
            }
            _ => word.text.push(character),
        }
    }
    *rest = "";
    if is_in_quotes { Err(Error::new("a quote is not closed")) } else { Ok(word) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = r#"
        local     all         all                            peer
        host      all         intern,  "all"  all            reject # a comment
        hostssl   all         +admins   10.0.0.0/8           cert
        hostssl   shop,stock  app       10.1.0.0 255.255.0.0 scram-sha-256 clientcert=verify-ca
        hostnossl sameuser    all       ::1/128              trust
        host      all         all       192.168.0.0/24       md5
    "#;

    fn outcome(user: &str, database: &str, address: &str, certificate_name: Option<&str>) -> String {
        let groups = if user == "ann" { vec!["admins".to_owned()] } else { Vec::new() };
        let (database, is_tls) = (Some(database).filter(|name| !name.is_empty()), address != "::1");
        let login = Login {
            user,
            database,
            groups: &groups,
            address: address.parse().ok(),
            is_tls,
            certificate_name,
            system_user: None,
        };
        match HostRules::parse(RULES, true).unwrap().method_for(&login) {
            Ok(method) => format!("{method:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_first_matching_rule_decides() {
        assert!(outcome("intern", "shop", "192.168.0.1", None).starts_with("pg_hba.conf rejects"));
        assert!(outcome("all", "shop", "192.168.0.1", None).starts_with("pg_hba.conf rejects"));
        assert_eq!(outcome("bob", "shop", "::ffff:192.168.0.1", None), "Md5");
        assert_eq!(outcome("bob", "bob", "::1", None), "PasswordIfSet");
        assert_eq!(
            outcome("bob", "shop", "::1", None),
            r#"no pg_hba.conf entry for host "::1", user "bob", database "shop", no encryption"#
        );
    }

    #[test]
    fn certificates_are_required_where_a_rule_says_so() {
        assert_eq!(outcome("ann", "shop", "10.9.9.9", Some("ann")), "Certificate");
        assert!(outcome("ann", "shop", "10.9.9.9", Some("bob")).starts_with("certificate authentication failed"));
        assert_eq!(outcome("app", "stock", "10.1.2.3", Some("bob")), "Password");
        assert_eq!(outcome("app", "stock", "10.1.2.3", None), "connection requires a valid client certificate");
    }

    #[test]
    fn local_rules_alone_decide_on_the_socket() {
        let text = "host all all all md5\nlocal all app md5\nlocal all ann peer\nlocal all bob ldap\nlocal all all md5";
        let rules = HostRules::parse(text, false).unwrap();
        let method = |user, system_user| {
            rules.method_for(&Login { user, system_user, ..Login::default() }).map_err(|it| it.to_string())
        };
        assert_eq!(method("ann", Some("ann")), Ok(Method::Peer));
        assert_eq!(method("ann", Some("eve")).unwrap_err(), "Peer authentication failed for user \"ann\"");
        assert_eq!(method("ann", None), Ok(Method::Md5));
        assert_eq!(method("app", Some("app")), Ok(Method::Md5));
        assert!(method("bob", Some("bob")).unwrap_err().contains("line 4"), "a later rule must not admit the user");
    }

    #[test]
    fn http_logins_match_only_rules_for_all_databases() {
        assert!(outcome("app", "", "10.1.2.3", Some("app")).starts_with("no pg_hba.conf entry"));
        assert_eq!(outcome("app", "", "192.168.0.9", None), "Md5");
    }

    #[test]
    fn unsupported_rules_are_errors() {
        for (rule, part) in [
            ("host all all all trust", "not allowed on a secure node"),
            ("host all all all ldap", "is not scram-sha-256"),
            ("host all all example.com md5", "is not all, a network"),
            ("host all all 10.0.0.1 md5", "is not all, a network"),
            ("host all @users all md5", "other files"),
            ("host all all all cert map=x", "is not supported"),
            ("host all \"all all md5", "not closed"),
            ("host all all all", "a rule needs"),
            ("# nothing", "no rule"),
        ] {
            let error = HostRules::parse(&format!("\u{feff}\r\n{rule}"), false).unwrap_err().to_string();
            assert!(error.contains(part), "{rule}: {error}");
        }
    }
}
