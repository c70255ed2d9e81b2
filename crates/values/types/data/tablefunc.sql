-- The objects of the extension tablefunc that are written in SQL.

-- The Box-Muller transform.
CREATE FUNCTION normal_rand(integer, float8, float8) RETURNS SETOF float8 LANGUAGE plpgsql STRICT SET search_path = pg_catalog AS $$
BEGIN
  IF $1 < 0 THEN
    RAISE invalid_parameter_value USING MESSAGE = 'number of rows cannot be negative';
  END IF;
  RETURN QUERY SELECT $2 + $3 * sqrt(-2 * ln(1 - random())) * cos(2 * pi() * random()) FROM generate_series(1, $1);
END $$;

CREATE TYPE tablefunc_crosstab_2 AS (row_name text, category_1 text, category_2 text);
CREATE FUNCTION crosstab2(text) RETURNS SETOF tablefunc_crosstab_2 STABLE STRICT BEGIN ATOMIC
  SELECT * FROM crosstab($1) AS pivot (row_name text, category_1 text, category_2 text);
END;

CREATE TYPE tablefunc_crosstab_3 AS (row_name text, category_1 text, category_2 text, category_3 text);
CREATE FUNCTION crosstab3(text) RETURNS SETOF tablefunc_crosstab_3 STABLE STRICT BEGIN ATOMIC
  SELECT * FROM crosstab($1) AS pivot (row_name text, category_1 text, category_2 text, category_3 text);
END;

CREATE TYPE tablefunc_crosstab_4 AS (row_name text, category_1 text, category_2 text, category_3 text, category_4 text);
CREATE FUNCTION crosstab4(text) RETURNS SETOF tablefunc_crosstab_4 STABLE STRICT BEGIN ATOMIC
  SELECT * FROM crosstab($1) AS pivot (row_name text, category_1 text, category_2 text, category_3 text, category_4 text);
END;
