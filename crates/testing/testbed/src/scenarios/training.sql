-- Reports and bulk writes of the scenario `training`, over the tables of pgbench and of `cairn workload init tpcc`.
ANALYZE;

SELECT ol_d_id, ol_number, count(*), sum(ol_amount * (1 - ol_quantity / 100.0)), avg(ol_quantity), max(ol_delivery_d)
FROM tpcc_order_line WHERE ol_amount BETWEEN 1 AND 9000 GROUP BY 1, 2 ORDER BY 1, 2;

SELECT c_last, sum(ol_amount) AS revenue, count(DISTINCT o_id)
FROM tpcc_customer
JOIN tpcc_order ON (o_w_id, o_d_id, o_c_id) = (c_w_id, c_d_id, c_id)
JOIN tpcc_order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id)
WHERE c_credit = 'GC' AND o_entry_d > timestamp '2000-01-01' GROUP BY c_last ORDER BY revenue DESC LIMIT 20;

SELECT i_id, i_name, sum(CASE WHEN i_data LIKE '%ORIGINAL%' THEN ol_amount ELSE 0 END)
FROM tpcc_item LEFT JOIN tpcc_order_line ON ol_i_id = i_id GROUP BY 1, 2 ORDER BY 3, 2;

SELECT extract(year FROM o_entry_d), count(*) FROM tpcc_order
WHERE EXISTS (SELECT FROM tpcc_order_line WHERE ol_o_id = o_id AND ol_d_id = o_d_id AND ol_amount > 5000) GROUP BY 1;

SELECT s_i_id FROM tpcc_stock
WHERE s_quantity > (SELECT avg(s_quantity) FROM tpcc_stock) AND s_i_id NOT IN (SELECT ol_i_id FROM tpcc_order_line);

SELECT DISTINCT lower(substring(c_first, 1, 3)) || c_state, rank() OVER (PARTITION BY c_d_id ORDER BY c_balance, c_last)
FROM tpcc_customer;

CREATE TABLE documents AS SELECT c_d_id * 10000 + c_id AS id, to_jsonb(c) AS body FROM tpcc_customer AS c;
SELECT body ->> 'c_state', jsonb_agg(body -> 'c_id') FROM documents WHERE body @> '{"c_credit": "GC"}' GROUP BY 1;

CREATE TABLE lines AS SELECT * FROM tpcc_order_line;
CREATE INDEX ON lines (ol_i_id, ol_o_id);
UPDATE lines SET ol_quantity = ol_quantity + 1 WHERE ol_o_id % 4 = 0;
DELETE FROM lines WHERE ol_o_id % 2 = 1;
INSERT INTO lines SELECT * FROM tpcc_order_line WHERE ol_d_id = 1;
COPY lines TO STDOUT (FORMAT csv);
COPY pgbench_accounts TO STDOUT;
