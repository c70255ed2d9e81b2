//! The readers on hostile input. The comparison with PostGIS is in the tests of the binary.

use proptest::prelude::*;

use super::*;

const SAMPLES: [&str; 4] = [
    "SRID=4326;GEOMETRYCOLLECTION ZM (POINT EMPTY,MULTIPOINT(1 2 3 4,(5 6 7 8)),GEOMETRYCOLLECTION EMPTY)",
    "MULTIPOLYGON(((0 0,4 0,4 4,0 0),(2 1,3 1,3 2,2 1)),EMPTY)",
    "MULTILINESTRINGM((1e-9 -2.5 3,4 5 6))",
    r#"{"type":"GeometryCollection","geometries":[{"type":"Polygon","coordinates":[[[0,0],[1,0,5],[1,1],[0,0]]]}]}"#,
];

/// Whatever a reader accepts must survive storage, and be written in every form.
fn check_accepted(read: sqlstate::SqlResult<Geometry>) {
    let Ok(geometry) = read else { return };
    let bytes = wkb::Format::EXTENDED.bytes(&geometry);
    let loaded = wkb::read(&bytes).expect("the stored form is read");
    assert_eq!((loaded.srid, loaded.axes()), (geometry.srid, geometry.axes()));
    assert_eq!(wkb::Format::EXTENDED.bytes(&loaded).len(), bytes.len());
    wkt::Format { is_extended: true, digits: 3 }.text(&geometry);
    Geography::unchecked(geometry).bounds();
}

fn mutated(mut bytes: Vec<u8>, edits: &[(prop::sample::Index, Option<u8>)]) -> Vec<u8> {
    for (index, byte) in edits {
        let at = index.index(bytes.len());
        bytes.splice(at..=at, *byte);
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn damaged_text_is_read_or_refused(
        sample in prop::sample::select(&SAMPLES[..]),
        edits in prop::collection::vec((any::<prop::sample::Index>(), prop::option::of(prop::sample::select(&b"(),[]\" -.e09ZM;\xc3"[..]))), 0..4),
    ) {
        check_accepted(Geometry::parse(&String::from_utf8_lossy(&mutated(sample.into(), &edits))));
    }

    #[test]
    fn damaged_binary_is_read_or_refused(
        sample in prop::sample::select(&SAMPLES[..]),
        edits in prop::collection::vec(any::<(prop::sample::Index, Option<u8>)>(), 0..4),
    ) {
        let bytes = wkb::Format::EXTENDED.bytes(&Geometry::parse(sample).unwrap());
        check_accepted(wkb::read(&mutated(bytes, &edits)));
    }
}

#[test]
fn nesting_and_counts_have_limits() {
    let state = |text: &str| Geometry::parse(text).unwrap_err().state().to_owned();
    let nested = |depth: usize| format!("{}POINT(1 2){}", "GEOMETRYCOLLECTION(".repeat(depth), ")".repeat(depth));
    assert!(Geometry::parse(&nested(200)).is_ok());
    assert_eq!(state(&nested(201)), "54000");
    assert_eq!(state(&"010700000001000000".repeat(100_000)), "54000");
    assert_eq!(state("0102000000FFFFFF7F"), "XX000");
    assert_eq!(state(&format!("MULTIPOINT({}EMPTY)", "EMPTY,".repeat(POINTS_MAX))), "54000");
}
