//! Each check accepts a correct history, and rejects one that differs in a single response.

use super::{Product, check};
use crate::history::{Failure, History, Response, Row};
use crate::script::Isolation::{self, ReadCommitted, RepeatableRead};
use crate::script::{Access, CONTROL, Change, Effect, Form, Request, Routine, Statement, Target};
use crate::violation::Symptom::{self, LostUpdate, WrongCounter, WrongRows};

const OLD: &str = "id=1 v=0 n=1 f=1";
const NEW: &str = "id=1 v=1 n=2 f=1";

fn statement(effect: Effect) -> Request {
    Request::Statement(Statement::new("", effect))
}

fn read() -> Request {
    statement(Effect::Rows(Access::Read, Target::all(0)))
}

fn update() -> Request {
    statement(Effect::Rows(Access::Write(vec!["n".into()]), Target::all(0)))
}

/// The response of a request whose statement at `position` returns one row, or none if the text is empty.
fn response(position: usize, text: &str) -> Response {
    let values = text.split(' ').filter_map(|pair| pair.split_once('='));
    let row: Row = values.map(|(name, value)| (name.into(), Some(value.into()))).collect();
    Response { rows: [(position, Vec::from_iter((!row.is_empty()).then_some(row)))].into(), ..Response::default() }
}

struct Case(History);

impl Case {
    /// Starts with the row [`OLD`].
    fn at(level: Isolation) -> Case {
        Case(History::new(vec![level; 3])).step(CONTROL, update(), OLD)
    }

    fn step(mut self, session: usize, request: Request, row: &str) -> Case {
        let event = self.0.send(session, request);
        self.0.receive(event, response(0, row));
        self
    }

    fn ends_with(self, row: &str) -> Option<Symptom> {
        let history = self.step(CONTROL, statement(Effect::Contents(0)), row).0;
        check(&history, Product::Cairn).first().map(|violation| violation.symptom)
    }
}

#[test]
fn the_final_rows_are_the_committed_ones() {
    let case = |end| Case::at(ReadCommitted).step(1, Request::Begin, "").step(1, update(), NEW).step(1, end, "");
    assert_eq!(
        [NEW, OLD, ""].map(|row| case(Request::Commit).ends_with(row)),
        [None, Some(WrongRows), Some(WrongRows)]
    );
    assert_eq!([OLD, NEW].map(|row| case(Request::Rollback).ends_with(row)), [None, Some(WrongRows)]);
}

#[test]
fn an_update_finds_the_latest_version_and_keeps_its_other_columns() {
    let case = |row| Case::at(ReadCommitted).step(1, update(), NEW).step(2, update(), row);
    let rows = ["id=1 v=2 n=3 f=1", "id=1 v=2 n=3 f=2", NEW];
    assert_eq!(rows.map(|row| case(row).ends_with(row)), [None, Some(WrongRows), Some(LostUpdate)]);
    assert_eq!(case("").ends_with(NEW), Some(WrongRows));
}

#[test]
fn a_query_reads_the_snapshot_of_its_level() {
    let case = |level, row| {
        let begun = Case::at(level).step(1, Request::Begin, "").step(1, read(), OLD);
        begun.step(2, update(), NEW).step(1, read(), row).step(1, Request::Commit, "").ends_with(NEW)
    };
    assert_eq!([NEW, OLD].map(|row| case(ReadCommitted, row)), [None, Some(WrongRows)]);
    assert_eq!([OLD, NEW].map(|row| case(RepeatableRead, row)), [None, Some(WrongRows)]);
}

#[test]
fn a_snapshot_with_a_later_commit_and_without_an_earlier_one_is_reported() {
    let other = |access| statement(Effect::Rows(access, Target::all(1)));
    let case = |begun: Case| {
        let written = begun.step(2, other(Access::Write(Vec::new())), "id=2 v=0").step(2, Request::Commit, "");
        let read = written.step(1, read(), OLD).step(1, other(Access::Read), "id=2 v=0").step(1, Request::Commit, "");
        read.step(CONTROL, statement(Effect::Contents(1)), "id=2 v=0").ends_with(NEW)
    };
    let reader = || Case::at(RepeatableRead).step(1, Request::Begin, "");
    assert_eq!(case(reader().step(2, Request::Begin, "").step(CONTROL, update(), NEW)), Some(Symptom::CommitOrder));
    assert_eq!(case(reader().step(CONTROL, update(), NEW).step(2, Request::Begin, "")), Some(WrongRows));
}

#[test]
fn a_routine_sees_what_was_committed_during_its_pause() {
    let case = |first, row| {
        let body = vec![Statement::new("", first), read().statements()[0].clone()];
        let mut case = Case::at(ReadCommitted);
        let call =
            case.0.send(1, Request::Routine(Routine { name: "r".into(), form: Form::Block, catches: false, body }));
        case = case.step(2, update(), NEW);
        case.0.resume(call);
        case.0.receive(call, response(1, row));
        case.ends_with(NEW)
    };
    assert_eq!([NEW, OLD].map(|row| case(Effect::Pause, row)), [None, Some(WrongRows)]);
    assert_eq!([NEW, OLD].map(|row| case(Effect::None, row)), [None, None]);
}

#[test]
fn truncate_removes_only_earlier_rows() {
    let truncate = || statement(Effect::Schema(Change::Truncate(vec![Target::all(0)])));
    let case = |row| Case::at(ReadCommitted).step(1, truncate(), "").step(2, update(), row);
    assert_eq!(["", OLD].map(|row| case("").ends_with(row)), [None, Some(WrongRows)]);
    assert_eq!(["id=2 v=0", ""].map(|row| case("id=2 v=0").ends_with(row)), [None, Some(WrongRows)]);
}

#[test]
fn counters_neither_repeat_nor_skip() {
    let sequence = |change| {
        let first = Case::at(ReadCommitted).step(1, statement(Effect::Nextval), "i=1");
        first.step(1, statement(Effect::Schema(change)), "").step(2, statement(Effect::Nextval), "i=1").ends_with(OLD)
    };
    assert_eq!([Change::RestartSequence, Change::Neutral].map(sequence), [None, Some(WrongCounter)]);
    let declared = || Case::at(ReadCommitted).step(1, statement(Effect::Declare), "");
    let cursor = |row| declared().step(1, statement(Effect::Fetch), row).ends_with(OLD);
    assert_eq!(["i=1", "i=2"].map(cursor), [None, Some(WrongCounter)]);
}

#[test]
fn only_some_errors_are_findings() {
    let case = |level, code: &str| {
        let mut case = Case::at(level);
        let event = case.0.send(1, update());
        case.0.receive(event, Response::failed(Failure::Sql { code: code.into(), message: String::new() }));
        case.ends_with(OLD)
    };
    assert_eq!(case(RepeatableRead, "40001"), None);
    assert_eq!(case(ReadCommitted, "40001"), Some(Symptom::SerializationFailure));
    assert_eq!(case(ReadCommitted, "XX000"), Some(Symptom::InternalError));
    assert_eq!(case(ReadCommitted, "XX002"), Some(Symptom::Corruption));
}
