//! DISCARD, with which a pooler resets a connection for its next client.

use sqlstate::SqlResult;
use syntax::ast::Discard;

use super::schema_change::{self, Change};
use crate::statement::{Execution, StatementContext, transaction};

pub async fn run(cx: &StatementContext, what: Discard) -> SqlResult<Execution> {
    let (session, state) = (cx.session(), cx.state());
    Ok(Execution::done(match what {
        Discard::All => {
            transaction::forbid_block(cx, "DISCARD ALL")?;
            session.portals.close_all();
            state.advisory.unlock_all(&cx.server().locks, &state.cancel).await;
            session.statements.clear();
            session.clear_caches();
            session.listener.stop();
            state.settings(|settings| settings.discard());
            state.forget_sequences();
            drop_temporary(cx).await?;
            "DISCARD ALL"
        }
        Discard::Plans => {
            session.forget_plans();
            "DISCARD PLANS"
        }
        Discard::Sequences => {
            state.forget_sequences();
            "DISCARD SEQUENCES"
        }
        Discard::Temporary => {
            drop_temporary(cx).await?;
            "DISCARD TEMP"
        }
    }))
}

async fn drop_temporary(cx: &StatementContext) -> SqlResult<()> {
    if cx.catalog().temporary_schema().is_some() {
        schema_change::run(cx, Change::DiscardTemporary, None, None).await?;
    }
    Ok(())
}
