-- Stock, its reservations, and the stock sync.
--
-- Quantities are whole millionths, so that the database adds them exactly: 2.5 is 2500000.

CREATE TABLE stock (
    tenant_id  TEXT NOT NULL,
    sku        TEXT NOT NULL,
    on_hand    BIGINT NOT NULL CHECK (on_hand >= 0),
    created_at TIMESTAMP NOT NULL,
    updated_at TIMESTAMP NOT NULL,
    -- When on_hand was read from the ERP. NULL if the quantity is not an ERP's.
    read_at    TIMESTAMP,
    PRIMARY KEY (tenant_id, sku)
);

CREATE TABLE reservations (
    tenant_id      TEXT NOT NULL,
    reservation_id TEXT NOT NULL,
    client_id      TEXT NOT NULL,
    operation_id   TEXT NOT NULL,
    order_id       TEXT,
    expires_at     TIMESTAMP,
    released_at    TIMESTAMP,
    created_at     TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, reservation_id),
    FOREIGN KEY (tenant_id, order_id) REFERENCES orders (tenant_id, order_id)
);

CREATE INDEX reservations_by_order ON reservations (tenant_id, order_id) WHERE order_id IS NOT NULL;

-- A line reserves its quantity until held_until, so expiry needs no background job.
CREATE TABLE reservation_lines (
    tenant_id      TEXT NOT NULL,
    reservation_id TEXT NOT NULL,
    line_no        INTEGER NOT NULL,
    sku            TEXT NOT NULL,
    qty            BIGINT NOT NULL CHECK (qty > 0),
    -- The end of the year 9999 if the reservation never expires, and NULL once it is released.
    held_until     TIMESTAMP,
    PRIMARY KEY (tenant_id, reservation_id, line_no),
    FOREIGN KEY (tenant_id, reservation_id) REFERENCES reservations (tenant_id, reservation_id),
    FOREIGN KEY (tenant_id, sku) REFERENCES stock (tenant_id, sku)
);

-- Finds the active reservations of a SKU without reading the expired and released ones.
-- With qty in the index, their sum reads no row of the table.
CREATE INDEX reservation_lines_held ON reservation_lines (tenant_id, sku, held_until, qty)
    WHERE held_until IS NOT NULL;

-- The stock sync of one shop.
CREATE TABLE stock_syncs (
    tenant_id      TEXT NOT NULL REFERENCES tenants (tenant_id),
    channel        TEXT NOT NULL,
    enabled        BOOLEAN NOT NULL,
    enabled_at     TIMESTAMP NOT NULL,
    buffer         INTEGER NOT NULL,
    -- While lease_token is set, next_round_at is the end of the lease and of its settle window.
    next_round_at  TIMESTAMP NOT NULL,
    lease_token    TEXT,
    synced_at      TIMESTAMP,
    error          TEXT,
    lost_responses BIGINT NOT NULL DEFAULT 0,
    paused_at      TIMESTAMP,
    -- The products whose last write the shop has not shown yet, as JSON.
    unverified     TEXT NOT NULL DEFAULT '{}',
    PRIMARY KEY (tenant_id, channel)
);
