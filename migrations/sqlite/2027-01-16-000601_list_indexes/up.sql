-- Indexes for the filters of lists whose matches can be rare.

DROP INDEX orders_with_rare_status;
CREATE INDEX orders_by_state
    ON orders (tenant_id, currency, status, payment_status, fulfilment, created_at, order_id);

-- With created_at, a later page of changed orders skips the earlier pages without reading their rows.
DROP INDEX orders_changed;
CREATE INDEX orders_changed ON orders (tenant_id, updated_at, created_at) WHERE version > 1;

DROP INDEX orders_with_debt;
CREATE INDEX orders_with_debt ON orders (tenant_id, payment_status, currency, debt, created_at, order_id)
    WHERE debt <> 0;

CREATE INDEX operations_by_command ON operations (tenant_id, command, created_at, operation_id)
    WHERE command <> 'orders.create';
CREATE INDEX operations_failed ON operations (tenant_id, created_at, operation_id)
    WHERE status = 'failed';

CREATE INDEX reservations_by_time ON reservations (tenant_id, created_at);
CREATE INDEX reservations_by_release ON reservations (tenant_id, released_at) WHERE released_at IS NOT NULL;
CREATE INDEX reservations_by_expiry ON reservations (tenant_id, expires_at) WHERE expires_at IS NOT NULL;

INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('orders', 'orders_by_state', '1000000 125000 125000 62500 31250 15625 1 1 noskipscan'),
    ('orders', 'orders_changed', '10000 1250 1 1 noskipscan'),
    ('orders', 'orders_with_debt', '10000 1250 625 312 1 1 1 noskipscan'),
    ('operations', 'operations_by_command', '10000 1250 625 1 1 noskipscan'),
    ('operations', 'operations_failed', '10000 1250 1 1 noskipscan'),
    ('reservations', 'reservations_by_time', '1000000 125000 1 noskipscan'),
    ('reservations', 'reservations_by_release', '10000 1250 1 noskipscan'),
    ('reservations', 'reservations_by_expiry', '10000 1250 1 noskipscan');
ANALYZE sqlite_schema;
