//! COPY FROM into relations other than plain tables, and the context of its errors.

use crate::support::{Answer, block_on, connect, run, server};
use sql::SqlResult;
use sql::session::Session;

async fn copy_in(session: &mut Session, target: &str, data: &'static str) -> SqlResult<()> {
    let mut answer = Answer { copy_in: vec![data.into()], ..Answer::default() };
    session.simple(&format!("COPY {target} FROM STDIN"), &mut answer).await
}

#[test]
fn a_view_takes_rows_only_through_a_trigger() {
    block_on(async {
        let mut session = connect(&server(Vec::new()).await).await;
        run(&mut session, "CREATE TABLE t (a int); CREATE VIEW v AS TABLE t").await.unwrap();
        assert_eq!(copy_in(&mut session, "v", "1\n").await.unwrap_err().state(), sqlstate::WRONG_OBJECT_TYPE);
        let trigger = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS \
                       'BEGIN INSERT INTO t VALUES (NEW.a * 10); RETURN NEW; END'; \
                       CREATE TRIGGER f INSTEAD OF INSERT ON v FOR EACH ROW EXECUTE FUNCTION f()";
        run(&mut session, trigger).await.unwrap();
        copy_in(&mut session, "v", "1\n2\n").await.unwrap();
        assert_eq!(run(&mut session, "SELECT sum(a) FROM t").await.unwrap().rows, [[Some("30".to_owned())]]);
    });
}

#[test]
fn a_violated_constraint_names_the_lines_of_its_batch() {
    block_on(async {
        let mut session = connect(&server(Vec::new()).await).await;
        run(&mut session, "CREATE TABLE t (a int CHECK (a > 0))").await.unwrap();
        for (data, context) in [("0\n", "COPY t, line 1"), ("1\n0\n2\n", "COPY t, lines 1 to 3")] {
            let error = copy_in(&mut session, "t", data).await.unwrap_err();
            assert_eq!(error.0.context.as_deref(), Some(context), "{error}");
        }
    });
}
