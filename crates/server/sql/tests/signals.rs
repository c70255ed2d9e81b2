//! `pg_cancel_backend` and `pg_terminate_backend`: on the session's own node and from another one.

use sql::session::Session;

use crate::pair::pair;
use crate::support::{connect, must, run, server, two_sessions};

fn state<T>(result: Result<T, sql::SqlError>) -> String {
    result.err().map_or("no error".to_owned(), |error| error.state().to_owned())
}

#[tokio::test(start_paused = true)]
async fn a_session_can_cancel_or_terminate_another() {
    let (mut one, mut two) = two_sessions().await;
    let cancel = format!("SELECT pg_cancel_backend({})", one.id());
    let (slept, sent) = tokio::join!(run(&mut one, "SELECT pg_sleep(100)"), must(&mut two, &cancel));
    assert_eq!((state(slept), &sent.rows[0][0]), ("57014".to_owned(), &Some("t".to_owned())));
    must(&mut one, "BEGIN").await;
    // Between two statements there is nothing to cancel.
    must(&mut two, &cancel).await;
    must(&mut one, "SELECT 1").await;

    let terminate = format!("SELECT pg_terminate_backend({})", one.id());
    must(&mut two, &terminate).await;
    let error = one.terminated().await;
    assert_eq!((error.state(), error.0.severity), ("57P01", sql::Severity::Fatal));
    assert_eq!(state(run(&mut one, "SELECT 1").await), "57P01");

    // The session still exists when the first call times out, and is gone afterwards.
    let patient = format!("SELECT pg_terminate_backend({}, 250)", one.id());
    let stays = must(&mut two, &patient).await;
    assert_eq!(stays.rows[0][0].as_deref(), Some("f"));
    let told = format!("backend with PID {} did not terminate within 250 milliseconds", one.id());
    assert_eq!(stays.notices[0].error.0.message, told);
    let (gone, ()) = tokio::join!(must(&mut two, &patient), one.close());
    assert_eq!(gone.rows[0][0].as_deref(), Some("t"));
    let nobody = must(&mut two, &terminate).await;
    assert_eq!(nobody.rows[0][0].as_deref(), Some("f"));
    assert!(nobody.notices[0].error.0.message.ends_with("is not a PostgreSQL backend process"));

    assert_eq!(state(run(&mut two, "SELECT pg_cancel_backend(pg_backend_pid())").await), "57014");
    assert_eq!(state(run(&mut two, "SELECT pg_terminate_backend(1, -1)").await), "22003");
    assert_eq!(state(run(&mut two, "SELECT pg_terminate_backend(pg_backend_pid())").await), "57P01");
}

#[tokio::test(start_paused = true)]
async fn only_members_and_superusers_may() {
    let server = server(Vec::new()).await;
    let (mut root, mut ann) = (connect(&server).await, connect(&server).await);
    must(&mut ann, "CREATE ROLE ann LOGIN; CREATE ROLE ben LOGIN").await;
    let startup = |user: &str| sql::session::Startup {
        user: user.into(),
        database: "cairn".into(),
        ..sql::session::Startup::default()
    };
    let ben = Session::connect(&server, startup("ben")).await.expect("ben connects");
    must(&mut ann, "SET ROLE ann").await;
    let refused = run(&mut ann, &format!("SELECT pg_cancel_backend({})", root.id())).await.err().unwrap();
    assert_eq!((refused.state(), &*refused.0.message), ("42501", "must be a superuser to cancel superuser query"));
    let cancel = format!("SELECT pg_cancel_backend({})", ben.id());
    assert_eq!(state(run(&mut ann, &cancel).await), "42501");
    must(&mut root, "GRANT ben TO ann").await;
    assert_eq!(must(&mut ann, &cancel).await.rows[0][0].as_deref(), Some("t"));
}

#[tokio::test(start_paused = true)]
async fn sessions_of_other_nodes_can_be_ended() {
    let [first, second] = pair().await;
    let (mut here, mut there) = (connect(&first).await, connect(&second).await);
    let cancel = format!("SELECT pg_cancel_backend({})", there.id());
    let (slept, sent) = tokio::join!(run(&mut there, "SELECT pg_sleep(100)"), must(&mut here, &cancel));
    assert_eq!((state(slept), &sent.rows[0][0]), ("57014".to_owned(), &Some("t".to_owned())));
    must(&mut here, &format!("SELECT pg_terminate_backend({})", there.id())).await;
    assert_eq!(there.terminated().await.state(), "57P01");
    let unknown = format!("SELECT pg_cancel_backend({})", there.id() + 1);
    assert_eq!(must(&mut here, &unknown).await.rows[0][0].as_deref(), Some("f"));
}
