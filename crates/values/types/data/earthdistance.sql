-- The objects of the extension earthdistance that are written in SQL. A place is a point in space, in metres from the
-- centre of a spherical Earth. The bodies are bound at creation, so they work under any search path.

CREATE FUNCTION earth() RETURNS float8 IMMUTABLE PARALLEL SAFE RETURN 6378168::float8;

CREATE DOMAIN earth AS cube
  CONSTRAINT not_point CHECK (cube_is_point(VALUE))
  CONSTRAINT not_3d CHECK (cube_dim(VALUE) <= 3)
  CONSTRAINT on_surface CHECK (abs(cube_distance(VALUE, '(0)'::cube) / earth() - 1::float8) < 1e-6::float8);

-- From the length of a chord to that of its arc, and back.
CREATE FUNCTION sec_to_gc(float8) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN 2 * earth() * asin(least(greatest($1, 0) / (2 * earth()), 1));

CREATE FUNCTION gc_to_sec(float8) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN 2 * earth() * sin(least(greatest($1, 0) / (2 * earth()), pi() / 2));

CREATE FUNCTION ll_to_earth(float8, float8) RETURNS earth IMMUTABLE STRICT PARALLEL SAFE
  RETURN cube(ARRAY[
    earth() * cos(radians($1)) * cos(radians($2)), earth() * cos(radians($1)) * sin(radians($2)), earth() * sin(radians($1))
  ])::earth;

CREATE FUNCTION latitude(earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN degrees(asin(least(greatest(cube_ll_coord($1, 3) / earth(), -1), 1)));

CREATE FUNCTION longitude(earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN degrees(atan2(cube_ll_coord($1, 2), cube_ll_coord($1, 1)));

CREATE FUNCTION earth_distance(earth, earth) RETURNS float8 IMMUTABLE STRICT PARALLEL SAFE
  RETURN sec_to_gc(cube_distance($1, $2));

CREATE FUNCTION earth_box(earth, float8) RETURNS cube IMMUTABLE STRICT PARALLEL SAFE
  RETURN cube_enlarge($1, gc_to_sec($2), 3);
