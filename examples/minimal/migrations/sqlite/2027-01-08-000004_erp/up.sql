-- The demo ERP's own data. As in many real ERPs, the reference isn't unique.
CREATE TABLE erp_sales_orders (
    number     INTEGER NOT NULL PRIMARY KEY,
    reference  TEXT NOT NULL,
    -- Nobody sees the row before this time, which imitates a transaction that's still open.
    commits_at TIMESTAMP NOT NULL
);

CREATE INDEX erp_sales_orders_by_reference ON erp_sales_orders (reference);
