-- The objects of the extension earthdistance that need its domain. A place is a point in space, in metres from the
-- centre of a spherical Earth. The bodies are bound at creation, so they work under any search path.

CREATE DOMAIN earth AS @extschema:cube@.cube
  CONSTRAINT not_point CHECK (@extschema:cube@.cube_is_point(VALUE))
  CONSTRAINT not_3d CHECK (@extschema:cube@.cube_dim(VALUE) <= 3)
  CONSTRAINT on_surface CHECK (abs(@extschema:cube@.cube_distance(VALUE, '(0)'::@extschema:cube@.cube) / earth() - 1::float8) < 1e-6::float8);

CREATE FUNCTION ll_to_earth(float8, float8) RETURNS earth IMMUTABLE STRICT PARALLEL SAFE
  RETURN @extschema:cube@.cube(ARRAY[
    earth() * cos(radians($1)) * cos(radians($2)), earth() * cos(radians($1)) * sin(radians($2)), earth() * sin(radians($1))
  ])::earth;

CREATE FUNCTION latitude(earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN degrees(asin(least(greatest(@extschema:cube@.cube_ll_coord($1, 3) / earth(), -1), 1)));

CREATE FUNCTION longitude(earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN degrees(atan2(@extschema:cube@.cube_ll_coord($1, 2), @extschema:cube@.cube_ll_coord($1, 1)));

CREATE FUNCTION earth_distance(earth, earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN sec_to_gc(@extschema:cube@.cube_distance($1, $2));

CREATE FUNCTION earth_box(earth, float8) RETURNS @extschema:cube@.cube IMMUTABLE STRICT PARALLEL SAFE
  RETURN @extschema:cube@.cube_enlarge($1, gc_to_sec($2), 3);
