-- Creates the table a, with two columns for each list of samples: one of the type, and one of its array.
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE EXTENSION vector;
CREATE EXTENSION cube;
CREATE EXTENSION ltree;
CREATE EXTENSION intarray;
CREATE TYPE mood AS ENUM ('', 'so, so');
CREATE DOMAIN document AS jsonb;
CREATE DOMAIN numbers AS integer[];
CREATE TYPE span AS RANGE (subtype = text);
CREATE TYPE pair AS (n integer, t text);
CREATE TYPE nest AS (p pair, flags boolean[], doc jsonb, at timestamptz);
ALTER DATABASE cairn SET TimeZone = 'Asia/Kolkata';
ALTER DATABASE cairn SET DateStyle = 'SQL, DMY';

CREATE TABLE sample (id serial, type text, texts text[]);
INSERT INTO sample (type, texts) VALUES
    ('boolean', ARRAY['t', 'f']),
    ('smallint', ARRAY['-32768', '32767']),
    ('integer', ARRAY['-2147483648', '0']),
    ('bigint', ARRAY['-9223372036854775808', '9223372036854775807']),
    ('real', ARRAY['1.125', '-0', 'NaN', '1e-45']),
    ('double precision', ARRAY['0.30000000000000004', '-Infinity', '1e308', '-0']),
    ('numeric', ARRAY['1.250', '100', '-2.5', '0.00']),
    ('numeric', ARRAY['NaN', '-Infinity', '1e50']),
    ('numeric(8,3)', ARRAY['1.250', '-12.500']),
    ('numeric(8,3)', ARRAY['NaN', '1']),
    ('numeric(5,-2)', ARRAY['1200']),
    ('money', ARRAY['-1234.56', '0']),
    ('text', ARRAY['', '\N', E' a,"b"\r\n\t\\. ', '=1+1']),
    ('varchar(9)', ARRAY['NULL', '007', '''@x', 'Åse 🙂']),
    ('char(4)', ARRAY['a', '']),
    ('"char"', ARRAY['a', '', '\377']),
    ('name', ARRAY['Total', 'null']),
    ('bytea', ARRAY['\x00ff', '', 'Ann']),
    ('bit(3)', ARRAY['010']),
    ('bit varying', ARRAY['', '0011']),
    ('date', ARRAY['4713-01-01 BC', '5874897-12-31', '-infinity', '2025-03-04']),
    ('time', ARRAY['24:00', '00:00:00.000001']),
    ('timetz', ARRAY['10:00+05:30:15']),
    ('timestamp', ARRAY['0001-02-29 10:00 BC', '10000-01-01', 'infinity', '2025-03-04 05:06:07.8']),
    ('timestamp', ARRAY['294276-12-31 23:59:59.999999']),
    ('timestamptz', ARRAY['9999-12-31 23:59:59+00', '1800-01-01 00:00+00', '-infinity', '0044-03-15 12:00+00 BC']),
    ('interval', ARRAY['-1 year +2 days -00:00:00.5', '0']),
    ('json', ARRAY['null', E' {"b" : 1E2,\n"b":2} ', '"\u00e9\/"', '[1,  [2]]']),
    ('jsonb', ARRAY['null', '""', '[1.50, null]', '{"k": "v"}']),
    ('jsonpath', ARRAY['$.a[*] ? (@ > 1)']),
    ('xml', ARRAY['<a b="c">d</a>']),
    ('inet', ARRAY['192.168.100.200', '::1/64']),
    ('cidr', ARRAY['10.0.0.0/8']),
    ('macaddr', ARRAY['08:00:2b:01:02:03']),
    ('macaddr8', ARRAY['08:00:2b:01:02:03:04:05']),
    ('int4range', ARRAY['[1,200)', 'empty']),
    ('int8range', ARRAY['(,5)']),
    ('numrange', ARRAY['(1.50,2]']),
    ('daterange', ARRAY['[2025-01-01,infinity)']),
    ('tsrange', ARRAY['[2025-01-01 10:00,)']),
    ('tstzrange', ARRAY['[2025-01-01 10:00+02,)']),
    ('int4multirange', ARRAY['{}', '{[1,2),[4,5)}']),
    ('int8multirange', ARRAY['{[1,2)}']),
    ('nummultirange', ARRAY['{[1.0,2)}']),
    ('datemultirange', ARRAY['{[2025-01-01,)}']),
    ('tsmultirange', ARRAY['{[2025-01-01,)}']),
    ('tstzmultirange', ARRAY['{[2025-01-01,)}']),
    ('tsvector', ARRAY['', 'a:1A b']),
    ('tsquery', ARRAY['a & !b:*']),
    ('uuid', ARRAY['a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11']),
    ('pg_lsn', ARRAY['16/B374D848']),
    ('pg_snapshot', ARRAY['10:20:14,15']),
    ('txid_snapshot', ARRAY['10:20:']),
    ('oid', ARRAY['4294967295']),
    ('xid', ARRAY['7']),
    ('xid8', ARRAY['7']),
    ('cid', ARRAY['7']),
    ('tid', ARRAY['(1,2)']),
    ('int2vector', ARRAY['1 2', '3']),
    ('oidvector', ARRAY['1 2']),
    ('refcursor', ARRAY['c']),
    ('aclitem', ARRAY['=r/root']),
    ('regclass', ARRAY['pg_class']),
    ('regtype', ARRAY['integer']),
    ('regproc', ARRAY['now']),
    ('regprocedure', ARRAY['abs(integer)']),
    ('regoper', ARRAY['||/']),
    ('regoperator', ARRAY['+(integer,integer)']),
    ('regnamespace', ARRAY['public']),
    ('regrole', ARRAY['root']),
    ('regconfig', ARRAY['english']),
    ('regdictionary', ARRAY['simple']),
    ('regcollation', ARRAY['"C"']),
    ('citext', ARRAY['Bob']),
    ('hstore', ARRAY['', '"a b"=>NULL, k=>"\"v"']),
    ('vector(2)', ARRAY['[1.5,-2]']),
    ('point', ARRAY['(1.5,NaN)']),
    ('lseg', ARRAY['[(1,2),(3,4)]']),
    ('line', ARRAY['{1,2,3}']),
    ('box', ARRAY['(3,4),(1,2)']),
    ('box[]', ARRAY['{(3,4),(1,2);NULL;(1,1),(0,0)}']),
    ('path', ARRAY['[(1,2)]', '((1,2),(3,4))']),
    ('polygon', ARRAY['((1,2),(3,4))']),
    ('circle', ARRAY['<(1,2),3>']),
    ('cube', ARRAY['(1)', '(1,2),(3,4)']),
    ('ltree', ARRAY['', '1.10']),
    ('lquery', ARRAY['a.*{1,2}']),
    ('ltxtquery', ARRAY['a & !b']),
    ('query_int', ARRAY['1', '1 | 2']),
    ('mood', ARRAY['', 'so, so']),
    ('document', ARRAY['null', '"x"', '{}']),
    ('numbers', ARRAY['{1,2}', '{}', '[0:0]={1}']),
    ('span', ARRAY['[a,"b c")']),
    ('pair', ARRAY['(,)', '(1,"")', '(2,"a ""b"" \\")']),
    ('nest', ARRAY['("(1,x)","{t,NULL}",null,2025-01-01)', '(,{},"""s""",)']),
    ('integer[]', ARRAY['{{1,2},{3,NULL}}', '[-1:0]={7,8}', '{}']),
    ('jsonb[]', ARRAY['{{1},{2}}', '{[1],[2]}', '{"null",NULL}']);

-- The last row has no samples left. There are no arrays of a domain over an array.
SELECT format('CREATE TABLE a AS SELECT n, %s FROM generate_series(1, 5) n', string_agg(format(
    '%1$s AS value%2$s, ARRAY[%1$s%3$s] AS array%2$s',
    format('(CASE n %s END)::%s', (SELECT string_agg(format('WHEN %s THEN %L::%s', n, t, type), ' ')
        FROM unnest(texts) WITH ORDINALITY u (t, n)), type),
    id, CASE type WHEN 'numbers' THEN '::integer[]' END), ', ' ORDER BY id))
FROM sample \gexec
