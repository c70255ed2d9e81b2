//! Runs a query in the binary format, and sends each value back to the server as a binary parameter.

use std::error::Error;

use bytes::BytesMut;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Statement};

use crate::compare::Row;

/// A value of any type, as the server sent it.
#[derive(Debug)]
struct Encoded<'a>(&'a [u8]);

/// The rows of `query`. Each value is shown as the text that the server decodes from it, followed by its bytes.
pub async fn fetch(client: &Client, query: &Statement) -> Result<Vec<Row>, tokio_postgres::Error> {
    let mut rows = Vec::new();
    for row in client.query(query, &[]).await? {
        let mut values = Vec::new();
        for (position, column) in row.columns().iter().enumerate() {
            values.push(match row.try_get::<_, Option<Encoded<'_>>>(position)? {
                Some(value) => Some(show(client, value, column.type_()).await?),
                None => None,
            });
        }
        rows.push(values);
    }
    Ok(rows)
}

async fn show(client: &Client, value: Encoded<'_>, ty: &Type) -> Result<String, tokio_postgres::Error> {
    let decode = client.prepare_typed("SELECT concat($1)", std::slice::from_ref(ty)).await?;
    let text: String = client.query_one(&decode, &[&value]).await?.try_get(0)?;
    // A value of a user-defined type may contain OIDs, which differ between databases.
    Ok(if Type::from_oid(ty.oid()).is_some() { format!("{text} {:02x?}", value.0) } else { text })
}

impl<'a> FromSql<'a> for Encoded<'a> {
    fn from_sql(_: &Type, bytes: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Encoded(bytes))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl ToSql for Encoded<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(self.0);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}
