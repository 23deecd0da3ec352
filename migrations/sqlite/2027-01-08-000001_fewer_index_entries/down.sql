DROP INDEX orders_with_rare_status;
CREATE INDEX orders_not_confirmed ON orders (tenant_id, created_at, order_id)
    WHERE status <> 'confirmed';

ALTER TABLE claims RENAME TO old_claims;
CREATE TABLE claims (
    tenant_id       TEXT NOT NULL,
    client_id       TEXT NOT NULL,
    command         TEXT NOT NULL,
    idempotency_key TEXT NOT NULL,
    fingerprint     TEXT NOT NULL,
    operation_id    TEXT NOT NULL,
    created_at      TIMESTAMP NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')),
    PRIMARY KEY (tenant_id, client_id, command, idempotency_key)
);
INSERT INTO claims SELECT * FROM old_claims;
DROP TABLE old_claims;

ALTER TABLE order_lines RENAME TO old_order_lines;
CREATE TABLE order_lines (
    tenant_id TEXT NOT NULL,
    order_id  TEXT NOT NULL,
    line_no   INTEGER NOT NULL,
    kind      TEXT NOT NULL,
    sku       TEXT,
    qty       TEXT NOT NULL,
    document  TEXT NOT NULL,
    PRIMARY KEY (tenant_id, order_id, line_no),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);
INSERT INTO order_lines SELECT * FROM old_order_lines;
DROP TABLE old_order_lines;

DELETE FROM sqlite_stat1 WHERE tbl IN ('claims', 'order_lines');
INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('orders', 'orders_not_confirmed', '10000 1250 1 1 noskipscan'),
    ('claims', 'sqlite_autoindex_claims_1', '1000000 125000 62500 31250 1 noskipscan'),
    ('order_lines', 'sqlite_autoindex_order_lines_1', '1000000 125000 3 1 noskipscan');
ANALYZE sqlite_schema;
