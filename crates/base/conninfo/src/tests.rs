//! The examples and rules of "Connection Strings" in the manual of libpq.

use super::{parse, split_host, without_scheme};

/// Checks pairs of a text and its parameters, which are written as `name=value|name=value`.
#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let parameters = parse(text).unwrap_or_else(|| panic!("{text} was refused"));
        let pairs: Vec<String> = parameters.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(pairs.join("|"), *expected, "{text}");
    }
}

#[test]
fn spaces_around_the_equal_sign_are_optional() {
    check(&[
        ("", ""),
        ("host=localhost port=5432 connect_timeout=10", "host=localhost|port=5432|connect_timeout=10"),
        ("  host = localhost\n\tport =5432 ", "host=localhost|port=5432"),
        ("host=a,b port=1,2", "host=a,b|port=1,2"),
    ]);
}

#[test]
fn values_may_be_quoted_and_escaped() {
    check(&[
        ("password='a value' user=''", "password=a value|user="),
        (r"password='it\'s \\'", r"password=it's \"),
        (r"password=a\ b", "password=a b"),
        ("options=-cgeqo=off", "options=-cgeqo=off"),
        ("password=", "password="),
    ]);
}

#[test]
fn every_part_of_a_url_is_optional() {
    check(&[
        ("postgresql://", ""),
        ("postgresql://localhost", "host=localhost"),
        ("postgres://localhost:5433", "host=localhost|port=5433"),
        ("postgresql://localhost/mydb", "host=localhost|dbname=mydb"),
        ("postgresql://user@localhost", "user=user|host=localhost"),
        ("postgresql://user:secret@localhost", "user=user|password=secret|host=localhost"),
        ("postgresql://:5433", "port=5433"),
        ("postgresql:///mydb?host=localhost&port=5433", "dbname=mydb|host=localhost|port=5433"),
        (
            "postgresql://other@localhost/otherdb?connect_timeout=10&application_name=myapp",
            "user=other|host=localhost|dbname=otherdb|connect_timeout=10|application_name=myapp",
        ),
    ]);
}

#[test]
fn a_url_may_list_several_hosts() {
    check(&[
        ("postgresql://host1:123,host2:456/somedb", "host=host1,host2|port=123,456|dbname=somedb"),
        ("postgresql://host1,host2:456", "host=host1,host2|port=,456"),
        ("postgresql://host1,host2", "host=host1,host2"),
    ]);
}

#[test]
fn an_ipv6_address_is_in_brackets() {
    check(&[
        ("postgresql://[2001:db8::1234]/database", "host=2001:db8::1234|dbname=database"),
        ("postgresql://[::1]:5433,[::2]", "host=::1,::2|port=5433,"),
    ]);
    assert_eq!(split_host("::1"), ("::1", ""));
}

#[test]
fn any_part_of_a_url_may_be_percent_encoded() {
    check(&[
        ("postgresql://%2Fvar%2Flib%2Fpostgresql/dbname", "host=/var/lib/postgresql|dbname=dbname"),
        ("postgresql://a%40b:p%3Aw@h/caf%C3%A9", "user=a@b|password=p:w|host=h|dbname=café"),
        ("postgresql://?options=-c%20synchronous_commit%3Doff", "options=-c synchronous_commit=off"),
        ("postgresql:///a+b@c", "dbname=a+b@c"),
    ]);
}

/// libpq uses the last value, so the order must be kept.
#[test]
fn a_repeated_parameter_keeps_its_order() {
    check(&[("port=1 port=2", "port=1|port=2"), ("postgresql://a?host=b", "host=a|host=b")]);
}

#[test]
fn malformed_strings_are_refused() {
    for text in [
        "mydb",
        "host=a port",
        "host port=1",
        "password='unterminated",
        "mysql://localhost",
        "postgresql://h?sslmode",
        "postgresql://h/%",
        "postgresql://h/%4",
        "postgresql://h/%zz",
    ] {
        assert_eq!(parse(text), None, "{text}");
    }
}

#[test]
fn a_url_has_one_of_two_schemes() {
    assert_eq!(["postgresql://h", "postgres://h", "host=h"].map(without_scheme), [Some("h"), Some("h"), None]);
}
