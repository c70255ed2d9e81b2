//! Reads the reference systems that a statement gives as text.

use proj4rs::Proj;
use proj4rs::errors::Error;
use sqlstate::{SqlError, SqlResult};

use super::registry;
use super::shift::Shift;
use super::system::{Datum, System};

/// The parameters that proj4rs applies, and those that mean nothing. It would ignore any other.
const PARAMETERS: &str = "proj ellps a b rf f e es R R_A R_V R_a R_g R_h datum towgs84 pm axis geoc over units to_meter vunits \
    vto_meter lat_0 lon_0 lat_1 lon_1 lat_2 lon_2 lat_ts lonc x_0 y_0 k k_0 h h_0 zone south alpha gamma azi tilt approx czech \
    guam hyperbolic no_off no_rot no_uoff no_defs type wktext title";

/// The values of `+datum`, each with the SRID of its geographic system.
const DATUMS: [(&str, i32); 10] = [
    ("WGS84", 4326),
    ("NAD83", 4269),
    ("NAD27", 4267),
    ("GGRS87", 4121),
    ("potsdam", 4314),
    ("carthage", 4223),
    ("hermannskogel", 4312),
    ("ire65", 4299),
    ("nzgd49", 4272),
    ("OSGB36", 4277),
];

/// Reads a PROJ string, or a name such as `EPSG:4326`.
pub fn parse(text: &str) -> SqlResult<System> {
    let code = text.trim().trim_start_matches("+init=").split_once(':');
    let code = code.filter(|(authority, _)| ["EPSG", "ESRI"].iter().any(|it| authority.eq_ignore_ascii_case(it)));
    if let Some(srid) = code.and_then(|(_, code)| code.parse().ok()) {
        return System::of_srid(srid);
    }
    if !text.trim_start().starts_with('+') {
        return Err(SqlError::not_supported(format!("reference system \"{text}\""))
            .with_hint("Use a PROJ string, or a name such as EPSG:4326."));
    }
    let (mut words, mut datum_name, mut is_on_wgs_84) = (Vec::new(), None, false);
    for word in text.split_ascii_whitespace() {
        match word.split_once('=').unwrap_or((word, "")) {
            ("+datum", name) => datum_name = Some(name),
            // Web Mercator projects the positions of WGS 84 as if they were on a sphere.
            ("+nadgrids", "@null") => is_on_wgs_84 = true,
            ("+nadgrids" | "+geoidgrids", _) => return Err(SqlError::not_supported("a datum shift by a grid")),
            (name, _) => match name.strip_prefix('+') {
                Some(name) if !PARAMETERS.split(' ').any(|known| known == name) => {
                    return Err(SqlError::not_supported(format!("parameter {name} of a PROJ string")));
                }
                _ => words.push(word),
            },
        }
    }
    let has = |names: &[&str]| words.iter().any(|word| names.iter().any(|name| word.starts_with(name)));
    let (is_bound, has_ellipsoid) = (has(&["+towgs84"]), has(&["+ellps", "+a=", "+R="]));
    let named = match datum_name.or((is_on_wgs_84 || !has_ellipsoid).then_some("WGS84")) {
        Some(name) => {
            let row = DATUMS.iter().find(|(known, _)| *known == name).and_then(|(_, srid)| registry::system(*srid));
            Some(row.ok_or_else(|| refusal(text, &Error::InvalidDatum))?)
        }
        None => None,
    };
    if let Some(row) = named.as_ref().filter(|_| !has_ellipsoid) {
        words.extend(row.definition.split(' ').skip(1));
    }
    let definition = words.join(" ");
    let datum = match named {
        _ if is_bound && !is_on_wgs_84 => {
            // Of two parameters with one name, the first applies.
            let geographic = Proj::from_proj_string(&format!("+proj=longlat +pm=0 +axis=enu +vunits=m {definition}"));
            Datum::Bound(Shift::of_parameters(geographic.map_err(|error| refusal(text, &error))?))
        }
        Some(row) => Datum::of_row(&row),
        None => Datum::Unknown,
    };
    System::new(&definition, datum).map_err(|error| refusal(text, &error))
}

fn refusal(text: &str, error: &Error) -> SqlError {
    let name = text.split_ascii_whitespace().find_map(|word| word.strip_prefix("+proj=")).unwrap_or_default();
    match error {
        Error::ProjectionNotFound => SqlError::not_supported(format!("projection {name}")),
        _ => SqlError::of_extension(format!("could not parse proj string '{text}'")).with_detail(error.to_string()),
    }
}
