//! Extension types keep their stored numbers, which earlier releases read and write.

use functions::Expr;
use types::{Datum, EvalContext, Oid, SqlType, stored};

#[test]
fn an_extension_type_is_stored_under_its_old_number() {
    let column = |ty: SqlType| Expr::Column { index: 0, ty }.encode();
    assert_eq!(column(SqlType::CITEXT), column(Oid(9800).into()));

    let (ty, mut bytes) = (SqlType::HSTORE.array().unwrap(), Vec::new());
    stored::put(&mut bytes, &Datum::parse("{a=>1}", ty, &EvalContext::detached()).unwrap());
    // 9802 as the array's unsigned varint, and as the element's signed one.
    for number in [&[0xca_u8, 0x4c][..], &[0x94, 0x99, 0x01][..]] {
        assert!(bytes.windows(number.len()).any(|found| found == number), "{bytes:x?}");
    }
    assert_eq!(stored::take(&mut &bytes[..]).ok().map(|value| value.natural_type()), Some(ty));
}
