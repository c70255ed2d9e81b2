-- An extension that can move to another schema.
CREATE TYPE unit AS ENUM ('kg', 'l');
CREATE FUNCTION installer() RETURNS text RETURN '@extowner@';
