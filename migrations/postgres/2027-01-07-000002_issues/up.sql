-- What needs an operator, what operators have decided, and who is notified.

-- The issues of orders and webhook events. A dead letter is only in the outbox.
CREATE TABLE issues (
    tenant_id         TEXT COLLATE "C" NOT NULL,
    issue_id          TEXT COLLATE "C" NOT NULL,
    channel           TEXT COLLATE "C" NOT NULL,
    external_order_id TEXT COLLATE "C",
    code              TEXT NOT NULL,
    -- Tells the issues of one order and one code apart, such as those of two refunds.
    subject           TEXT NOT NULL,
    -- The values from which the issue's text is rendered, as JSON.
    params            TEXT NOT NULL,
    -- What the desk shows of the order, as JSON.
    summary           TEXT,
    -- open or closed.
    state             TEXT NOT NULL,
    created_at        TIMESTAMP NOT NULL,
    checked_at        TIMESTAMP NOT NULL,
    -- When the cleaner may delete the issue. NULL keeps it.
    forget_at         TIMESTAMP,
    PRIMARY KEY (tenant_id, issue_id),
    FOREIGN KEY (tenant_id) REFERENCES tenants (tenant_id)
);

CREATE INDEX issues_open ON issues (tenant_id, created_at, issue_id) WHERE state = 'open';
CREATE INDEX issues_of_order ON issues (tenant_id, channel, external_order_id);
CREATE INDEX issues_to_forget ON issues (tenant_id, forget_at) WHERE forget_at IS NOT NULL;

-- The audit log: who decided what, when and why.
CREATE TABLE interventions (
    tenant_id           TEXT COLLATE "C" NOT NULL,
    -- The operation of the decision itself, and the operation that it is about.
    operation_id        TEXT COLLATE "C" NOT NULL,
    target_operation_id TEXT COLLATE "C" NOT NULL,
    client_id           TEXT COLLATE "C" NOT NULL,
    decision            TEXT NOT NULL,
    erp_reference       TEXT,
    reason              TEXT,
    trace_id            TEXT NOT NULL,
    created_at          TIMESTAMP NOT NULL,
    PRIMARY KEY (tenant_id, operation_id)
);

CREATE INDEX interventions_by_target ON interventions (tenant_id, target_operation_id);
CREATE INDEX interventions_by_time ON interventions (tenant_id, created_at, operation_id);

-- Who is notified of a tenant's issues and outages.
CREATE TABLE recipients (
    tenant_id     TEXT COLLATE "C" NOT NULL REFERENCES tenants (tenant_id),
    -- An email address, or the variable that holds a webhook's URL. The channel says which.
    address       TEXT COLLATE "C" NOT NULL,
    channel       TEXT NOT NULL,
    desk_url      TEXT,
    -- The problems that the recipient already knows of, as JSON.
    announced     TEXT NOT NULL DEFAULT '{}',
    next_check_at TIMESTAMP NOT NULL,
    sent_at       TIMESTAMP,
    error         TEXT,
    PRIMARY KEY (tenant_id, address)
);
