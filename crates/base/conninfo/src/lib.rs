//! The two forms of libpq's connection strings.

#[cfg(test)]
mod tests;

/// The parameters of a URL or of `name=value` pairs, in order. `None` if the text is neither.
///
/// The hosts of a URL become the lists `host` and `port`, in which a missing port is empty.
pub fn parse(text: &str) -> Option<Vec<(String, String)>> {
    without_scheme(text).map_or_else(|| parse_assignments(text), parse_url)
}

/// The rest of a URL; `None` if the text is no URL.
pub fn without_scheme(text: &str) -> Option<&str> {
    text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://"))
}

/// [`parse`] for a URL without its scheme.
pub fn parse_url(url: &str) -> Option<Vec<(String, String)>> {
    let (credentials, rest) = match url.find(['@', '/']) {
        Some(at) if url[at..].starts_with('@') => (&url[..at], &url[at + 1..]),
        _ => ("", url),
    };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (endpoints, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (hosts, ports): (Vec<&str>, Vec<&str>) = endpoints.split(',').map(split_host).unzip();
    let (hosts, ports) = (hosts.join(","), if ports.concat().is_empty() { String::new() } else { ports.join(",") });
    let parts = [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)];
    let parts = parts.into_iter().filter(|(_, value)| !value.is_empty()).map(Some);
    let assignments = query.split('&').filter(|it| !it.is_empty()).map(|assignment| assignment.split_once('='));
    let decode = |(name, value)| Some((percent_decode(name)?, percent_decode(value)?));
    parts.chain(assignments).map(|pair| decode(pair?)).collect()
}

/// Splits `host:port` or `[address]:port`. The port may be missing, and then also the brackets.
pub fn split_host(endpoint: &str) -> (&str, &str) {
    match endpoint.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => (address, rest.strip_prefix(':').unwrap_or(rest)),
        None => endpoint.split_once(':').filter(|(_, port)| !port.contains(':')).unwrap_or((endpoint, "")),
    }
}

fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

/// A value may be in single quotes, and a backslash escapes the next character.
fn parse_assignments(text: &str) -> Option<Vec<(String, String)>> {
    let (mut parameters, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (name, tail) = rest.split_once('=')?;
        let name = Some(name.trim_end()).filter(|name| name.chars().all(|c| c.is_ascii_lowercase() || c == '_'))?;
        let tail = tail.trim_start();
        let (is_quoted, mut characters) = (tail.starts_with('\''), tail.strip_prefix('\'').unwrap_or(tail).chars());
        let mut value = String::new();
        loop {
            match characters.next() {
                Some('\\') => value.push(characters.next()?),
                Some('\'') if is_quoted => break,
                None if is_quoted => return None,
                Some(character) if is_quoted || !character.is_whitespace() => value.push(character),
                Some(_) | None => break,
            }
        }
        parameters.push((name.to_owned(), value));
        rest = characters.as_str().trim_start();
    }
    Some(parameters)
}
