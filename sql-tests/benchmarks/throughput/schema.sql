-- 600 stores that share nothing. Every key begins with the store.
CREATE TABLE product (store int, id int, name text NOT NULL, price int NOT NULL, revenue bigint NOT NULL, PRIMARY KEY (store, id));
CREATE TABLE shopper (store int, id int, name text NOT NULL, spent bigint NOT NULL, PRIMARY KEY (store, id));
CREATE TABLE sale (store int, id uuid DEFAULT gen_random_uuid(), shopper int NOT NULL, product int NOT NULL, amount int NOT NULL, PRIMARY KEY (store, id));

INSERT INTO product SELECT s, i, repeat(md5(s || '/' || i), 2), 1 + (s * i) % 90, 0 FROM generate_series(1, 600) s, generate_series(1, 100) i;
INSERT INTO shopper SELECT s, i, md5(i || '/' || s), 0 FROM generate_series(1, 600) s, generate_series(1, 100) i;
ANALYZE product, shopper, sale;
