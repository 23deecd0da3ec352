-- What keeps the service from finishing an order's invoicing: the subject of an issue about the ERP
-- connection, or 'staff'. NULL if nothing does. These orders are checked again when the connection
-- changes, and such an issue ends when no order waits for it.

ALTER TABLE order_checks ADD COLUMN invoicing_waits_for TEXT;

CREATE INDEX order_checks_waiting ON order_checks (tenant_id, invoicing_waits_for)
    WHERE invoicing_waits_for IS NOT NULL;

INSERT INTO sqlite_stat1 (tbl, idx, stat)
    VALUES ('order_checks', 'order_checks_waiting', '10000 1250 625 noskipscan');
ANALYZE sqlite_schema;
