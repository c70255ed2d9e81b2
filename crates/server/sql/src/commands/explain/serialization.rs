//! The option SERIALIZE: the time and the bytes that the result would need on its way to the client.

use std::time::Duration;

use planner::plan::Field;
use planner::plan::explain::json::{Object, Value};
use sqlstate::SqlResult;
use syntax::ast::CopyFormat;
use types::Row;

use crate::statement::StatementContext;

pub(super) struct Serialization {
    is_binary: bool,
    bytes: usize,
    time: Option<Duration>,
}

impl Serialization {
    pub fn new(format: CopyFormat, timing: bool) -> Serialization {
        Serialization { is_binary: format == CopyFormat::Binary, bytes: 0, time: timing.then_some(Duration::ZERO) }
    }

    pub fn add(&mut self, cx: &StatementContext, fields: &[Field], rows: &[Row]) -> SqlResult<()> {
        let (began, scope) = (cx.env().now(), cx.eval_scope());
        let (eval, mut binary) = (scope.eval(), Vec::new());
        // A DataRow has the number of its values, and the length of each.
        self.bytes += rows.len() * (2 + 4 * fields.len());
        for (value, field) in rows.iter().flat_map(|row| row.iter().zip(fields)).filter(|(value, _)| !value.is_null()) {
            self.bytes += if self.is_binary {
                binary.clear();
                value.to_binary(field.ty, &eval, &mut binary)?;
                binary.len()
            } else {
                value.text_form(field.ty, &eval)?.len()
            };
        }
        self.time = self.time.map(|time| time + cx.env().now().since(began));
        Ok(())
    }

    pub fn line(&self) -> String {
        let time = self.milliseconds().map(|ms| format!("time={ms:.3} ms  ")).unwrap_or_default();
        format!("Serialization: {time}output={}kB  format={}", self.bytes.div_ceil(1024), self.format())
    }

    pub fn to_json(&self) -> Object {
        let time = self.milliseconds().map(|ms| ("Time", Value::Real(ms, 3)));
        let others = [
            ("Output Volume", Value::Count(self.bytes.div_ceil(1024) as u64)),
            ("Format", Value::Text(self.format().into())),
        ];
        time.into_iter().chain(others).collect()
    }

    fn milliseconds(&self) -> Option<f64> {
        self.time.map(|time| time.as_secs_f64() * 1000.0)
    }

    fn format(&self) -> &'static str {
        if self.is_binary { "binary" } else { "text" }
    }
}
