//! `cairn tenant`: exports, rewinds or erases the rows of one tenant (docs/operations/operating.md).

mod export;
mod replace;
mod rows;

use postgres_protocol::escape::escape_literal;

use self::rows::TenantRows;
use crate::connect::Target;
use crate::peer::Peer;
use crate::transfer::counted;
use crate::verb::{Failure, block_on};

const SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

const HISTORY_ENDS: &str = "SELECT date_trunc('second', now() + current_setting('cairn.history_retention')::interval)";

const ANALYZE_MEMBERS: &str =
    "SELECT 'ANALYZE ' || string_agg(DISTINCT table_id::regclass::text, ', ') FROM cairn.tenant_members";

/// Export, rewind or erase one tenant of a database that has a tenant table
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Print the tenant's rows at one snapshot, as a script for psql
    Export(Tenant),
    /// Replace the tenant's rows by earlier ones, in one transaction
    #[command(group(clap::ArgGroup::new("past").args(["to", "from"]).required(true).multiple(true)))]
    Rewind {
        #[command(flatten)]
        tenant: Tenant,
        /// Take the rows of this moment: an interval such as -5m, or a time
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        to: Option<String>,
        /// Take the rows from this database, such as a restored backup or a branch
        #[arg(long, value_name = "DATABASE")]
        from: Option<String>,
    },
    /// Delete the tenant's rows, in one transaction
    Erase(Tenant),
}

#[derive(clap::Args)]
struct Tenant {
    /// The primary key of its row in the tenant table
    id: String,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    block_on(async {
        match arguments.verb {
            Verb::Export(tenant) => export(&tenant).await,
            Verb::Rewind { tenant, to, from } => rewind(&tenant, to.as_deref(), from.as_deref()).await,
            Verb::Erase(tenant) => erase(&tenant).await,
        }
    })
}

async fn export(tenant: &Tenant) -> Result<(), Failure> {
    let peer = Peer::connect(&tenant.target.config()?, "the export").await?;
    peer.run(SNAPSHOT).await?;
    let rows = TenantRows::find(&peer, &tenant.id).await?;
    rows.require_tenant(&peer).await?;
    export::write(&peer, &rows, std::io::BufWriter::new(std::io::stdout())).await
}

async fn rewind(tenant: &Tenant, time: Option<&str>, database: Option<&str>) -> Result<(), Failure> {
    let config = tenant.target.config()?;
    let past = Peer::connect(&config.switch_to(database, None), "the past").await?;
    let historical = time.map(|time| format!("BEGIN AS OF SYSTEM TIME {}", escape_literal(time)));
    past.run(historical.as_deref().unwrap_or(SNAPSHOT)).await?;
    let peer = Peer::connect(&config, "the rewind").await?;
    let (removed, restored) = replace::run(&peer, &tenant.id, Some(&past)).await?;
    println!("replaced {} of tenant {} by {restored}", counted(removed, "row"), tenant.id);
    Ok(())
}

async fn erase(tenant: &Tenant) -> Result<(), Failure> {
    let peer = Peer::connect(&tenant.target.config()?, "the erasure").await?;
    let (removed, _) = replace::run(&peer, &tenant.id, None).await?;
    println!("erased {} of tenant {}", counted(removed, "row"), tenant.id);
    // Statistics keep samples of the values.
    peer.run(&peer.value(ANALYZE_MEMBERS).await?).await?;
    println!(
        "Their old versions expire at {}, unless a branch, a backup, a change stream or an open transaction holds them.",
        peer.value(HISTORY_ENDS).await?
    );
    Ok(())
}
