//! The values of Bind.

use bytes::Bytes;
use sql::SqlResult;
use sql::session::{Bind, Session};
use types::Datum;

use crate::allocations::allocated_bytes;
use crate::support::{Answer, must, two_sessions};

async fn echo(session: &mut Session, ty: &str, value: Option<&[u8]>, format: i16) -> SqlResult<Option<String>> {
    let mut answer = Answer::default();
    session.parse("", &format!("SELECT $1::{ty}"), &[]).await.unwrap();
    let bound = session.bind("", "", vec![value.map(Bytes::copy_from_slice)], &[format]).await;
    match bound {
        Ok(()) => session.execute("", 0, &mut answer).await.unwrap(),
        Err(_) => session.fail().await,
    }
    session.sync(&mut answer).await.unwrap();
    bound.map(|()| answer.rows[0][0].clone())
}

#[tokio::test(start_paused = true)]
async fn scalar_values_are_read_as_on_the_general_path() {
    let (mut fast, mut general) = two_sessions().await;
    must(&mut general, "SET cairn.fast_paths = off").await;
    for session in [&mut fast, &mut general] {
        must(session, "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'ISO, DMY'").await;
    }
    let types = "bool int2 int4 int8 float4 float8 numeric oid text varchar bpchar name bytea uuid json jsonb date time \
        timetz timestamp timestamptz interval";
    let texts = "|0|7|007|999999999|2147483648|-1| 1|1_0|0x1f|1e3|t|ä|\\x00|{\"a\": 1}|1/2/2020 03:04|a\0b";
    let binary: [&[u8]; 8] = [&[0xff], &[0, 1], &[0, 0, 0, 1], &[0; 8], &[0x7f; 8], &[0; 12], &[0; 16], b"\x01[]"];
    let values: Vec<_> = texts.split('|').map(str::as_bytes).chain(binary).map(Some).chain([None]).collect();
    for ty in types.split(' ') {
        for (value, format) in values.iter().flat_map(|value| [(*value, 0), (*value, 1), (*value, 2)]) {
            let expected = echo(&mut general, ty, value, format).await;
            assert_eq!(echo(&mut fast, ty, value, format).await, expected, "{ty} {value:?} {format}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn bind_and_describe_allocate_only_the_values() {
    let (mut session, _) = two_sessions().await;
    session.parse("q", "SELECT $1::int, $2::float8", &[]).await.unwrap();
    let params = [Some(&b"17"[..]), None];
    let bind = Bind { portal: "", statement: "q", params: &params, param_formats: &[], result_formats: &[1, 1] };
    let mut answer = Answer::default();
    let mut allocated = 0;
    for _ in 0..2 {
        let before = allocated_bytes();
        session.bind_message(&bind).await.unwrap();
        session.describe_portal("").await.unwrap();
        session.sync(&mut answer).await.unwrap();
        allocated = allocated_bytes() - before;
    }
    assert_eq!(allocated, size_of::<[Datum; 2]>());
}
