//! DISCARD, with which a pooler resets a connection for its next client.

use catalog::SqlResult;
use syntax::ast::Discard;

use crate::statement::{Command, Execution, StatementContext, transaction};

pub async fn run(cx: &StatementContext, what: Discard, _command: Command<'_>) -> SqlResult<Execution> {
    let (session, state) = (cx.session(), cx.state());
    Ok(Execution::done(match what {
        Discard::All => {
            transaction::forbid_block(cx, "DISCARD ALL")?;
            session.portals.close_all();
            state.advisory.unlock_all(cx.server()).await?;
            session.statements.clear();
            session.clear_caches();
            session.listener.stop();
            state.settings(|settings| settings.discard());
            state.forget_sequences();
            "DISCARD ALL"
        }
        Discard::Plans => {
            session.statements.forget_plans();
            "DISCARD PLANS"
        }
        Discard::Sequences => {
            state.forget_sequences();
            "DISCARD SEQUENCES"
        }
        Discard::Temporary => "DISCARD TEMP",
    }))
}
