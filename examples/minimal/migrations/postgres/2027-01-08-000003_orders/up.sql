CREATE TABLE orders (
    id          TEXT PRIMARY KEY,
    client_id   TEXT NOT NULL,
    customer_id TEXT NOT NULL,
    currency    TEXT NOT NULL,
    created_at  TIMESTAMP NOT NULL,
    -- The ERP's own ID, once it has the order.
    erp_id      TEXT
);

CREATE TABLE order_lines (
    order_id TEXT NOT NULL REFERENCES orders (id),
    number   INTEGER NOT NULL,
    sku      TEXT NOT NULL,
    quantity INTEGER NOT NULL,
    PRIMARY KEY (order_id, number)
);

-- A SKU without a row is never out of stock.
CREATE TABLE stock (
    sku       TEXT PRIMARY KEY,
    available INTEGER NOT NULL
);

INSERT INTO stock (sku, available) VALUES ('RARE', 1);
