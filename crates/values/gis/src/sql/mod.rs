//! The SQL functions, in a table for each topic. A function that no table has answers 0A000.

mod accessors;
mod aggregates;
mod boxes;
mod catalog;
mod constructors;
mod editors;
mod formats;
mod geography;
mod measures;
mod overlays;
mod predicates;
mod sets;
mod signature;

use functions::library::Library;
use signature::Table;

pub static LIBRARY: Library = Library {
    extension: "postgis",
    scalar: |function| SCALARS.into_iter().flatten().find_map(|entry| entry.code_of(function)),
    set: |function| sets::FUNCTIONS.iter().find_map(|entry| entry.code_of(function)),
    aggregate: aggregates::state_of,
};

const SCALARS: [Table; 10] = [
    accessors::FUNCTIONS,
    boxes::FUNCTIONS,
    catalog::FUNCTIONS,
    constructors::FUNCTIONS,
    editors::FUNCTIONS,
    formats::FUNCTIONS,
    geography::FUNCTIONS,
    measures::FUNCTIONS,
    overlays::FUNCTIONS,
    predicates::FUNCTIONS,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_an_overload_and_each_overload_at_most_one_entry() {
        let entries = || SCALARS.into_iter().flatten();
        for entry in entries() {
            for name in entry.names {
                assert!(functions::by_name(name).iter().any(|it| entry.code_of(it).is_some()), "{name}");
            }
        }
        for function in functions::all().iter().filter(|it| it.extension == Some("postgis")) {
            assert!(entries().filter(|entry| entry.code_of(function).is_some()).count() <= 1, "{function:?}");
        }
    }
}
