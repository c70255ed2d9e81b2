//! Builds the server's messages. `pgwire` encodes most of them. It needs owned strings and buffers, so the messages of a result
//! are encoded here and in `rows.rs`.

use bytes::{BufMut, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::{CopyInResponse, CopyOutResponse};
use pgwire::messages::response::{self, ErrorResponse, NoticeResponse, NotificationResponse, ReadyForQuery};
use pgwire::messages::startup::{BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey};
use planner::plan::Field;
use sql::session::{CopyFormat, Notification, TransactionStatus};
use sql::{Severity, SqlError, SqlFailure};
use types::SqlType;

const PROTOCOL_3_0: i32 = 3 << 16;

/// What follows the name of a column in RowDescription.
pub(crate) const COLUMN_ATTRIBUTE_BYTES: usize = 18;

/// Appends a message. `Message::encode` is not used, because it enforces size limits that PostgreSQL does not have.
pub(crate) fn put<M: Message>(out: &mut BytesMut, message: &M) {
    out.extend(M::message_type());
    out.put_i32(i32::try_from(message.message_length()).expect("messages stay below PostgreSQL's limit of 1 GiB"));
    message.encode_body(out).expect("encoding a body only appends to the buffer");
}

pub(crate) fn parameter_status(out: &mut BytesMut, name: &str, value: &str) {
    put(out, &ParameterStatus::new(name.to_owned(), value.to_owned()));
}

pub(crate) fn backend_key_data(out: &mut BytesMut, process: u32, secret: u32) {
    put(out, &BackendKeyData::new(process.cast_signed(), SecretKey::I32(secret.cast_signed())));
}

/// PostgreSQL sends the major version too, although its manual names only the minor one.
pub(crate) fn negotiate_version(out: &mut BytesMut, unknown_options: &[String]) {
    put(out, &NegotiateProtocolVersion::new(PROTOCOL_3_0, unknown_options.to_vec()));
}

pub(crate) fn ready_for_query(out: &mut BytesMut, status: TransactionStatus) {
    let status = match status {
        TransactionStatus::Idle => response::TransactionStatus::Idle,
        TransactionStatus::InTransaction => response::TransactionStatus::Transaction,
        TransactionStatus::Failed => response::TransactionStatus::Error,
    };
    put(out, &ReadyForQuery::new(status));
}

pub(crate) fn row_description(out: &mut BytesMut, fields: &[Field], formats: &Formats) {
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

pub(crate) fn command_complete(out: &mut BytesMut, tag: &str) {
    put_header(out, b'C', tag.len() + 1);
    put_string(out, tag);
}

pub(crate) fn copy_in_response(out: &mut BytesMut, format: CopyFormat, columns: usize) {
    let binary = format == CopyFormat::Binary;
    put(out, &CopyInResponse::new(binary.into(), columns as i16, vec![binary.into(); columns]));
}

pub(crate) fn copy_out_response(out: &mut BytesMut, format: CopyFormat, columns: usize) {
    let binary = format == CopyFormat::Binary;
    put(out, &CopyOutResponse::new(binary.into(), columns as i16, vec![binary.into(); columns]));
}

pub(crate) fn copy_data(out: &mut BytesMut, row: &[u8]) {
    put_header(out, b'd', row.len());
    out.extend_from_slice(row);
}

fn put_header(out: &mut BytesMut, kind: u8, body_bytes: usize) {
    out.put_u8(kind);
    out.put_i32(i32::try_from(size_of::<i32>() + body_bytes).expect("messages stay below PostgreSQL's limit of 1 GiB"));
}

fn put_string(out: &mut BytesMut, text: &str) {
    out.extend_from_slice(text.as_bytes());
    out.put_u8(0);
}

pub(crate) fn error(out: &mut BytesMut, error: &SqlError) {
    let severity = match error.0.severity {
        Severity::Error => "ERROR",
        Severity::Fatal => "FATAL",
    };
    put(out, &ErrorResponse::new(failure_fields(severity, &error.0)));
}

pub(crate) fn notice(out: &mut BytesMut, severity: &str, error: &SqlError) {
    put(out, &NoticeResponse::new(failure_fields(severity, &error.0)));
}

pub(crate) fn notification(out: &mut BytesMut, notification: &Notification) {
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

/// The result formats of a Bind. An empty list means text, a single format applies to all columns, and otherwise there
/// is one per column.
#[derive(Clone, Debug, Default)]
pub(crate) struct Formats(pub Vec<i16>);

impl Formats {
    pub fn of(&self, column: usize) -> i16 {
        match self.0[..] {
            [] => 0,
            [all] => all,
            _ => self.0.get(column).copied().unwrap_or(0),
        }
    }
}

pub(crate) fn fatal(mut error: SqlError) -> SqlError {
    error.0.severity = Severity::Fatal;
    error
}
