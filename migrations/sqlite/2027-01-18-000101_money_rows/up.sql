-- Every payment, refund and reversal becomes a row of its own. An order had two JSON arrays instead:
-- booked_by_hand and reversals.
--
-- Splitting that money takes the ledger's rules. So each array is parked in one row here, and
-- src/orders/legacy/money.rs replaces that row in the same transaction.

-- Later entries about an order's payments and refunds, which are never changed or deleted.
CREATE TABLE corrections (
    tenant_id    TEXT NOT NULL,
    order_id     TEXT NOT NULL,
    -- Its position within the order, from 1.
    number       INTEGER NOT NULL,
    kind         TEXT NOT NULL,
    -- The payment or refund that it corrects. NULL for the payment that was booked by hand.
    target       TEXT,
    client_id    TEXT NOT NULL,
    operation_id TEXT NOT NULL,
    document     TEXT NOT NULL,
    created_at   TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, order_id, number)
);

ALTER TABLE payments ADD COLUMN booked_by_hand BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE payments ADD COLUMN split TEXT;
ALTER TABLE refunds ADD COLUMN booked_by_hand BOOLEAN NOT NULL DEFAULT FALSE;

INSERT INTO refunds (tenant_id, refund_id, order_id, client_id, operation_id, document, created_at, booked_by_hand)
SELECT tenant_id, 'parked/' || order_id, order_id, '', '', booked_by_hand, created_at, TRUE
FROM orders WHERE booked_by_hand IS NOT NULL;

INSERT INTO corrections (tenant_id, order_id, number, kind, client_id, operation_id, document, created_at)
SELECT tenant_id, order_id, 0, 'parked', '', '', reversals, created_at
FROM orders WHERE reversals IS NOT NULL;

ALTER TABLE orders DROP COLUMN booked_by_hand;
ALTER TABLE orders DROP COLUMN reversals;

-- These save most orders two queries.
ALTER TABLE orders ADD COLUMN has_manual_bookings BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE orders ADD COLUMN has_corrections BOOLEAN NOT NULL DEFAULT FALSE;

INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('corrections', 'sqlite_autoindex_corrections_1', '10000 1250 2 1 noskipscan');
ANALYZE sqlite_schema;
