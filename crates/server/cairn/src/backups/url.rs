//! Backups at a URL. Each verb is a SQL statement, and the nodes move the files.

use std::time::{Duration, Instant};

use postgres_protocol::escape::{escape_identifier, escape_literal};
use sqlstate::{SqlError, SqlResult};

use super::remote::Remote;
use super::{CreateArguments, Destination, RestoreArguments, progress_bar};
use crate::job::Cells;
use crate::transfer::quoted_name;

const POLL: Duration = Duration::from_millis(200);

/// How long the command waits for a cluster that does not respond. The job does not depend on it.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Parameters of an S3 URL, and the variables of this process that supply them. They keep keys off the command line.
const AWS_VARIABLES: [(&str, &str); 5] = [
    ("access_key_id", "AWS_ACCESS_KEY_ID"),
    ("secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("session_token", "AWS_SESSION_TOKEN"),
    ("region", "AWS_REGION"),
    ("endpoint", "AWS_ENDPOINT_URL"),
];

pub async fn create(arguments: &CreateArguments) -> SqlResult<()> {
    let CreateArguments { destination, full, full_every, keep, hold, every, .. } = arguments;
    let mut options = vec!["detached".to_owned(), format!("full = {full}")];
    options.extend(arguments.unencrypted.then(|| "unencrypted".to_owned()));
    options.extend(arguments.take_over.then(|| "take_over".to_owned()));
    options.extend(list_option("exclude_databases", &arguments.exclude_database));
    for (name, millis) in [("full_every", full_every), ("keep", keep), ("hold", hold), ("every", every)] {
        options.extend(millis.map(|millis| format!("{name} = '{millis} ms'")));
    }
    let remote = destination.remote(arguments.as_of.as_deref())?;
    let statement = format!("BACKUP TO {}", arguments_of(destination, &remote, options)?);
    run_job(&remote, &statement, arguments.detach || every.is_some()).await
}

pub async fn restore(arguments: &RestoreArguments) -> SqlResult<()> {
    let renamed = |quote: fn(&str) -> String| arguments.new_name.as_deref().map(|name| format!("AS {}", quote(name)));
    let scope = match (&arguments.database, &arguments.table) {
        (Some(name), _) => {
            format!("DATABASE {} {}", escape_identifier(name), renamed(escape_identifier).unwrap_or_default())
        }
        (_, Some(name)) => format!("TABLE {} {}", quoted_name(name), renamed(quoted_name).unwrap_or_default()),
        (None, None) => String::new(),
    };
    let remote = arguments.source.remote(arguments.as_of.as_deref())?;
    let mut options = vec!["detached".to_owned()];
    options.extend(arguments.from_cluster.as_deref().map(|id| format!("from_cluster = {}", escape_literal(id))));
    options.extend(arguments.keep_oids.then(|| "keep_oids".to_owned()));
    options.extend(list_option("map_roles", &arguments.map_role));
    let source = arguments_of(&arguments.source, &remote, options)?;
    run_job(&remote, &format!("RESTORE {scope} FROM {source}"), arguments.detach).await
}

pub async fn list(destination: &Destination, verify: bool) -> SqlResult<Vec<Cells>> {
    let (remote, verb) = (destination.remote(None)?, if verify { "VERIFY" } else { "LIST" });
    remote.query(&format!("{verb} BACKUPS IN {}", arguments_of(destination, &remote, Vec::new())?)).await
}

fn list_option(name: &str, items: &[String]) -> Option<String> {
    (!items.is_empty()).then(|| format!("{name} = {}", escape_literal(&items.join(","))))
}

/// `'url' [AS OF SYSTEM TIME …] [WITH (…)]`
fn arguments_of(destination: &Destination, remote: &Remote, mut options: Vec<String>) -> SqlResult<String> {
    options.extend(destination.passphrase()?.map(|passphrase| format!("passphrase = {}", escape_literal(&passphrase))));
    let url = with_variables(&destination.location, |name| std::env::var(name).ok());
    let with = if options.is_empty() { String::new() } else { format!(" WITH ({})", options.join(", ")) };
    Ok(format!("{}{}{with}", escape_literal(&url), remote.system_time))
}

/// Completes an S3 URL that has no credentials.
fn with_variables(url: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    let has = |parameter: &str| query.split('&').any(|pair| pair.split('=').next() == Some(parameter));
    let mut completed = url.to_owned();
    if !url.starts_with("s3://") || has("auth") || has("secret_access_key") {
        return completed;
    }
    for (parameter, name) in AWS_VARIABLES {
        let Some(value) = variable(name).filter(|value| !value.is_empty() && !has(parameter)) else { continue };
        let encoded: String = value.bytes().map(|byte| format!("%{byte:02X}")).collect();
        completed += &format!("{}{parameter}={encoded}", if completed.contains('?') { '&' } else { '?' });
    }
    completed
}

async fn run_job(remote: &Remote, statement: &str, detach: bool) -> SqlResult<()> {
    let id = remote.query(statement).await?.concat().into_iter().flatten().next().unwrap_or_default();
    if detach {
        println!("started job {id}");
        return Ok(());
    }
    let continues = |error: SqlError| error.with_hint(format!("Job {id} continues: see cairn job ls."));
    let outcome = tokio::select! {
        outcome = wait(remote, &id) => outcome.map_err(continues)?,
        Ok(()) = tokio::signal::ctrl_c() => return Err(continues(SqlError::new(sqlstate::QUERY_CANCELED, "interrupted"))),
    };
    println!("{}", outcome.map_err(|why| SqlError::new(sqlstate::SYSTEM_ERROR, why))?);
    Ok(())
}

/// Returns the job's result or its error.
async fn wait(remote: &Remote, id: &str) -> SqlResult<Result<String, String>> {
    let query = format!("SELECT state, (progress * 100)::int, result, error FROM cairn.jobs WHERE job_id = {id}");
    let (bar, mut responded, mut was_failing) = (progress_bar(), Instant::now(), false);
    loop {
        tokio::time::sleep(POLL).await;
        let row = match remote.query(&query).await {
            Err(error) if jobs::is_transient(&error) && responded.elapsed() < UNAVAILABLE_TIMEOUT => continue,
            rows => rows?.concat(),
        };
        responded = Instant::now();
        let [Some(state), Some(percent), result, error] = &row[..] else {
            return Ok(Err(format!("job {id} does not exist")));
        };
        match state.as_str() {
            "succeeded" => return Ok(Ok(result.clone().unwrap_or_default())),
            "failed" | "canceled" => return Ok(Err(error.clone().unwrap_or_else(|| format!("job {id} was canceled")))),
            _ => bar.set_message(format!("job {id} is {state}")),
        }
        if let Some(error) = error.as_ref().filter(|_| state == "running" && !was_failing) {
            bar.suspend(|| eprintln!("job {id} will try again: {error}"));
        }
        was_failing = error.is_some();
        bar.set_position(percent.parse().unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_completes_only_a_url_without_credentials() {
        let variable = |name: &str| ["AWS_SECRET_ACCESS_KEY", "AWS_REGION"].contains(&name).then(|| "&".to_owned());
        assert_eq!(with_variables("s3://b?region=x", variable), "s3://b?region=x&secret_access_key=%26");
        for url in ["s3://b?auth=implicit", "s3://b?secret_access_key=k", "gs://b"] {
            assert_eq!(with_variables(url, variable), url);
        }
    }
}
