-- The shop of `cairn demo`.
CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL, city text NOT NULL);
CREATE TABLE products (
    id int PRIMARY KEY,
    name text NOT NULL UNIQUE,
    price numeric(10,2) NOT NULL CHECK (price > 0),
    sold bigint NOT NULL DEFAULT 0
);
CREATE TABLE orders (
    customer int REFERENCES customers,
    id bigint GENERATED ALWAYS AS IDENTITY (CACHE 100),
    product int NOT NULL REFERENCES products,
    quantity int NOT NULL,
    total numeric(10,2) NOT NULL,
    placed timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (customer, id)
);
CREATE INDEX orders_placed ON orders (placed);

INSERT INTO customers
SELECT id,
       (ARRAY['Ada', 'Alan', 'Barbara', 'Edsger', 'Frances', 'Grace', 'Jim', 'Leslie', 'Nancy', 'Pat', 'Radia'])[1 + id % 11]
           || ' ' || chr(65 + id % 26) || '.',
       (ARRAY['Accra', 'Kyoto', 'Lisbon', 'Oslo', 'Perth', 'Quito', 'Riga'])[1 + id * id / 3 % 7]
FROM generate_series(1, 1000) id;

INSERT INTO products (id, name, price) VALUES
    (1, 'lantern', 39.50), (2, 'rope', 18.25), (3, 'compass', 24.00), (4, 'tent', 210.00),
    (5, 'stove', 64.90), (6, 'map', 9.95), (7, 'boots', 129.00), (8, 'flask', 21.50),
    (9, 'backpack', 89.00), (10, 'gloves', 27.75), (11, 'hammock', 48.00), (12, 'whistle', 4.50);

INSERT INTO orders (customer, product, quantity, total, placed)
SELECT 1 + n * 37 % 1000, p.id, 1 + n % 3, p.price * (1 + n % 3), now() - n * interval '7 minutes'
FROM generate_series(1, 1000) n JOIN products p ON p.id = 1 + n * 5 % 12;

UPDATE products SET sold = (SELECT sum(quantity) FROM orders WHERE product = products.id);
