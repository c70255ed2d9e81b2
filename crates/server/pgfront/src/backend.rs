//! Builds the server's messages. `pgwire` encodes most of them. It needs owned strings and buffers, so the messages that
//! answer every statement are encoded here and in `rows.rs`.

use std::sync::OnceLock;

use bytes::{BufMut, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::{CopyInResponse, CopyOutResponse};
use pgwire::messages::response::{ErrorResponse, NoticeResponse, NotificationResponse};
use pgwire::messages::startup::{BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey};
use planner::plan::Field;
use sql::session::{CopyFormat, Formats, Notification, TransactionStatus};
use sql::{Severity, SqlError, SqlFailure};
use types::{Oid, SqlType};

const PROTOCOL_3_0: i32 = 3 << 16;

/// What follows the name of a column in RowDescription.
pub(crate) const COLUMN_ATTRIBUTE_BYTES: usize = 18;

/// The messages without a body, by their type bytes.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Signal {
    ParseComplete = b'1',
    BindComplete = b'2',
    CloseComplete = b'3',
    NoData = b'n',
    EmptyQueryResponse = b'I',
    PortalSuspended = b's',
    CopyDone = b'c',
}

pub(crate) fn signal(out: &mut Vec<u8>, signal: Signal) {
    put_header(out, signal as u8, 0);
}

/// Appends a message. `Message::encode` is not used, because it enforces size limits that PostgreSQL does not have.
pub(crate) fn put<M: Message>(out: &mut Vec<u8>, message: &M) {
    out.extend(M::message_type());
    out.put_i32(i32::try_from(message.message_length()).expect("messages stay below PostgreSQL's limit of 1 GiB"));
    let mut body = BytesMut::with_capacity(message.message_length());
    message.encode_body(&mut body).expect("encoding a body only appends to the buffer");
    out.extend_from_slice(&body);
}

pub(crate) fn parameter_status(out: &mut Vec<u8>, name: &str, value: &str) {
    put(out, &ParameterStatus::new(name.to_owned(), value.to_owned()));
}

pub(crate) fn backend_key_data(out: &mut Vec<u8>, process: u32, secret: u32) {
    put(out, &BackendKeyData::new(process.cast_signed(), SecretKey::I32(secret.cast_signed())));
}

/// PostgreSQL sends the major version too, although its manual names only the minor one.
pub(crate) fn negotiate_version(out: &mut Vec<u8>, unknown_options: &[String]) {
    put(out, &NegotiateProtocolVersion::new(PROTOCOL_3_0, unknown_options.to_vec()));
}

pub(crate) fn ready_for_query(out: &mut Vec<u8>, status: TransactionStatus) {
    put_header(out, b'Z', 1);
    out.push(match status {
        TransactionStatus::Idle => b'I',
        TransactionStatus::InTransaction => b'T',
        TransactionStatus::Failed => b'E',
    });
}

pub(crate) fn parameter_description(out: &mut Vec<u8>, types: &[Oid]) {
    put_header(out, b't', size_of::<u16>() + size_of::<u32>() * types.len());
    out.put_u16(types.len() as u16);
    types.iter().for_each(|oid| out.put_u32(oid.0));
}

/// [`row_description`] for a plan, which keeps the message for the text format in `kept`.
pub(crate) fn kept_row_description(out: &mut Vec<u8>, fields: &[Field], formats: &Formats, kept: &OnceLock<Box<[u8]>>) {
    if !formats.are_text() {
        return row_description(out, fields, formats);
    }
    out.extend_from_slice(kept.get_or_init(|| {
        let mut message = Vec::new();
        row_description(&mut message, fields, formats);
        message.into()
    }));
}

pub(crate) fn row_description(out: &mut Vec<u8>, fields: &[Field], formats: &Formats) {
    let columns_bytes: usize = fields.iter().map(|field| field.name.len() + 1 + COLUMN_ATTRIBUTE_BYTES).sum();
    put_header(out, b'T', size_of::<i16>() + columns_bytes);
    out.put_i16(fields.len() as i16);
    for (position, Field { name, ty, origin }) in fields.iter().enumerate() {
        let (table, column) = origin.unwrap_or_default();
        put_string(out, name);
        out.put_u32(table.0);
        out.put_i16(column);
        out.put_u32(ty.oid.0);
        out.put_i16(ty.entry().map_or(if ty.is_enum() { 4 } else { -1 }, |entry| entry.len));
        // A record's modifier has a meaning only within this process.
        out.put_i32(if ty.base() == SqlType::RECORD { -1 } else { ty.typmod });
        out.put_i16(formats.of(position));
    }
}

pub(crate) fn command_complete(out: &mut Vec<u8>, tag: &str) {
    put_header(out, b'C', tag.len() + 1);
    put_string(out, tag);
}

pub(crate) fn copy_in_response(out: &mut Vec<u8>, format: CopyFormat, columns: usize) {
    let binary = format == CopyFormat::Binary;
    put(out, &CopyInResponse::new(binary.into(), columns as i16, vec![binary.into(); columns]));
}

pub(crate) fn copy_out_response(out: &mut Vec<u8>, format: CopyFormat, columns: usize) {
    let binary = format == CopyFormat::Binary;
    put(out, &CopyOutResponse::new(binary.into(), columns as i16, vec![binary.into(); columns]));
}

pub(crate) fn copy_data(out: &mut Vec<u8>, row: &[u8]) {
    put_header(out, b'd', row.len());
    out.extend_from_slice(row);
}

fn put_header(out: &mut Vec<u8>, kind: u8, body_bytes: usize) {
    let length = i32::try_from(size_of::<i32>() + body_bytes).expect("messages stay below PostgreSQL's limit of 1 GiB");
    let [a, b, c, d] = length.to_be_bytes();
    out.extend_from_slice(&[kind, a, b, c, d]);
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(text.as_bytes());
    out.push(0);
}

pub(crate) fn error(out: &mut Vec<u8>, error: &SqlError) {
    let severity = match error.0.severity {
        Severity::Error => "ERROR",
        Severity::Fatal => "FATAL",
    };
    put(out, &ErrorResponse::new(failure_fields(severity, &error.0)));
}

pub(crate) fn notice(out: &mut Vec<u8>, severity: &str, error: &SqlError) {
    put(out, &NoticeResponse::new(failure_fields(severity, &error.0)));
}

pub(crate) fn notification(out: &mut Vec<u8>, notification: &Notification) {
    let Notification { sender, channel, payload } = notification;
    put(out, &NotificationResponse::new(sender.cast_signed(), channel.to_string(), payload.to_string()));
}

fn failure_fields(severity: &str, failure: &SqlFailure) -> Vec<(u8, String)> {
    let position = failure.position.map(|position| position.to_string());
    let internal_position = failure.internal_position.map(|position| position.to_string());
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(failure.state.as_str())),
        (b'M', Some(failure.message.as_str())),
        (b'D', failure.detail.as_deref()),
        (b'H', failure.hint.as_deref()),
        (b'P', position.as_deref()),
        (b'p', internal_position.as_deref()),
        (b'q', failure.internal_query.as_deref()),
        (b'W', failure.context.as_deref()),
        (b's', failure.schema.as_deref()),
        (b't', failure.table.as_deref()),
        (b'c', failure.column.as_deref()),
        (b'd', failure.data_type.as_deref()),
        (b'n', failure.constraint.as_deref()),
        (b'R', routine(failure)),
    ];
    // A NUL would end its field early.
    fields.into_iter().filter_map(|(code, text)| Some((code, text?.replace('\0', "")))).collect()
}

/// The function of PostgreSQL that reports the error, for the errors after which drivers prepare a statement again. They
/// recognise those by this name.
fn routine(failure: &SqlFailure) -> Option<&'static str> {
    match (failure.state.as_str(), failure.message.as_str()) {
        (sqlstate::FEATURE_NOT_SUPPORTED, "cached plan must not change result type") => Some("RevalidateCachedQuery"),
        (sqlstate::INVALID_SQL_STATEMENT_NAME, message) if message.starts_with("prepared statement") => {
            Some("FetchPreparedStatement")
        }
        _ => None,
    }
}

pub(crate) fn fatal(mut error: SqlError) -> SqlError {
    error.0.severity = Severity::Fatal;
    error
}
