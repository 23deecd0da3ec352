-- Orders, and what happens to their money and goods.
--
-- A column named document holds the normalised request body, as JSON. An amount of type TEXT is an
-- exact decimal. Each unique constraint on a business id prevents a duplicate even after the
-- idempotency key has expired.

CREATE TABLE orders (
    tenant_id         TEXT COLLATE "C" NOT NULL,
    order_id          TEXT COLLATE "C" NOT NULL,
    client_id         TEXT COLLATE "C" NOT NULL,
    operation_id      TEXT COLLATE "C" NOT NULL,
    -- The sales channel, and the shop's own id of the order.
    channel           TEXT COLLATE "C" NOT NULL,
    external_order_id TEXT COLLATE "C",
    customer_id       TEXT COLLATE "C",
    currency          TEXT NOT NULL,
    -- accepted, confirmed (the ERP has it), rejected, cancelling or cancelled.
    status            TEXT NOT NULL,
    -- The name by which the service finds the sale in the ERP, and the ERP's own number for it.
    reference         TEXT NOT NULL,
    erp_reference     TEXT,
    paid_amount       TEXT NOT NULL,
    document          TEXT NOT NULL,
    -- Every visible change increments the version, which is also the ETag.
    version           BIGINT NOT NULL,
    created_at        TIMESTAMP NOT NULL,
    updated_at        TIMESTAMP NOT NULL,
    -- When an operator decided that the order stays rejected.
    given_up_at       TIMESTAMP,
    -- When its personal data was erased.
    erased_at         TIMESTAMP,
    refunded_amount   TEXT NOT NULL DEFAULT '0',
    -- How much of it has shipped: open (nothing), partly or shipped.
    fulfilment        TEXT NOT NULL DEFAULT 'open',
    -- Whether its goods wait for its payment.
    held              BOOLEAN NOT NULL DEFAULT FALSE,
    -- shop, operator or erp. NULL also if it is unknown who cancelled.
    cancelled_by      TEXT,
    -- Its version when it was last reopened.
    reopened_version  BIGINT,
    -- Whether the shop has put it on hold after its payment.
    on_hold           BOOLEAN NOT NULL DEFAULT FALSE,
    -- Whether payments covered it until an edit raised it.
    was_paid_in_full  BOOLEAN NOT NULL DEFAULT FALSE,
    -- Its returns, as JSON.
    returned          TEXT,
    -- The unpaid amount with which an operator lets it ship.
    accepted_unpaid   TEXT,
    -- The ids of the lines that edits have reduced after the payment, as JSON.
    lowered_lines     TEXT,
    -- How far it is paid.
    payment_status    TEXT,
    -- In minor units: 500 if the customer is owed 5.00, and -500 if the customer owes 5.00.
    debt              BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (tenant_id, order_id),
    UNIQUE (tenant_id, channel, external_order_id)
);

-- Most of these indexes are partial, so that a new order needs no entry in them.
CREATE INDEX orders_by_time ON orders (tenant_id, created_at, order_id);
CREATE INDEX orders_by_customer ON orders (tenant_id, customer_id, created_at)
    WHERE customer_id IS NOT NULL;
CREATE INDEX orders_refused ON orders (tenant_id, updated_at, operation_id)
    WHERE status = 'rejected' AND given_up_at IS NULL;
CREATE INDEX orders_by_channel ON orders (tenant_id, channel, created_at);
CREATE INDEX orders_changed ON orders (tenant_id, updated_at) WHERE version > 1;
CREATE INDEX orders_with_debt ON orders (tenant_id, payment_status, currency, debt) WHERE debt <> 0;
CREATE INDEX orders_to_reindex ON orders (tenant_id, payment_status) WHERE payment_status IS NULL;
CREATE INDEX orders_with_rare_status ON orders (tenant_id, created_at, order_id)
    WHERE status <> 'accepted' AND status <> 'confirmed';

-- There is no foreign key to orders. Lines are written in their order's transaction, no order is
-- ever deleted, and the check would cost a tenth of taking an order.
CREATE TABLE order_lines (
    tenant_id TEXT COLLATE "C" NOT NULL,
    order_id  TEXT COLLATE "C" NOT NULL,
    line_no   INTEGER NOT NULL,
    kind      TEXT NOT NULL,
    sku       TEXT,
    qty       TEXT NOT NULL,
    document  TEXT NOT NULL,
    PRIMARY KEY (tenant_id, order_id, line_no)
);

-- The search terms that no other index covers: the shop's order number, the ERP's number, and the
-- customer's email address. A foreign key to orders would cost a lookup for each row.
CREATE TABLE order_names (
    tenant_id TEXT COLLATE "C" NOT NULL,
    name      TEXT COLLATE "C" NOT NULL,
    order_id  TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (tenant_id, name, order_id)
);

CREATE TABLE payments (
    tenant_id    TEXT COLLATE "C" NOT NULL,
    payment_id   TEXT COLLATE "C" NOT NULL,
    order_id     TEXT COLLATE "C" NOT NULL,
    client_id    TEXT COLLATE "C" NOT NULL,
    operation_id TEXT COLLATE "C" NOT NULL,
    reference    TEXT COLLATE "C",
    document     TEXT NOT NULL,
    created_at   TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, payment_id),
    UNIQUE (tenant_id, order_id, reference),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);

CREATE TABLE refunds (
    tenant_id          TEXT COLLATE "C" NOT NULL,
    refund_id          TEXT COLLATE "C" NOT NULL,
    order_id           TEXT COLLATE "C" NOT NULL,
    client_id          TEXT COLLATE "C" NOT NULL,
    operation_id       TEXT COLLATE "C" NOT NULL,
    external_refund_id TEXT COLLATE "C",
    document           TEXT NOT NULL,
    created_at         TIMESTAMP NOT NULL,
    -- How much of the refund is a credit, a repayment or waived, as JSON. A row without a split
    -- gets one when its order changes.
    split              TEXT,
    PRIMARY KEY (tenant_id, refund_id),
    UNIQUE (tenant_id, order_id, external_refund_id),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);

CREATE TABLE shipments (
    tenant_id            TEXT COLLATE "C" NOT NULL,
    shipment_id          TEXT COLLATE "C" NOT NULL,
    order_id             TEXT COLLATE "C" NOT NULL,
    client_id            TEXT COLLATE "C" NOT NULL,
    operation_id         TEXT COLLATE "C" NOT NULL,
    external_shipment_id TEXT COLLATE "C" NOT NULL,
    document             TEXT NOT NULL,
    created_at           TIMESTAMP NOT NULL,
    updated_at           TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, shipment_id),
    UNIQUE (tenant_id, order_id, external_shipment_id),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);

-- The latest comparison of an order with its sale. An order without a row has not been compared.
CREATE TABLE order_checks (
    tenant_id  TEXT COLLATE "C" NOT NULL,
    order_id   TEXT COLLATE "C" NOT NULL,
    -- When the order was created.
    ordered_at TIMESTAMP NOT NULL,
    -- agrees, differs, accepted or not_checked.
    verdict    TEXT NOT NULL,
    -- The figures of both sides at checked_at, as JSON.
    comparison TEXT,
    checked_at TIMESTAMP,
    -- When the sale is read again, even if the ERP reports no change.
    due_at     TIMESTAMP,
    PRIMARY KEY (tenant_id, order_id)
);

CREATE INDEX order_checks_due ON order_checks (tenant_id, due_at) WHERE due_at IS NOT NULL;
CREATE INDEX order_checks_by_verdict ON order_checks (tenant_id, verdict, ordered_at, order_id);
