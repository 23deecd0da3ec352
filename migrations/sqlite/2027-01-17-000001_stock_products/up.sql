-- The units and kits of an ERP whose stock the service reads. The next stock sync fills the table.
-- A kit that the ERP keeps no stock of has a row here, but none in stock.

CREATE TABLE stock_products (
    tenant_id TEXT NOT NULL,
    sku       TEXT NOT NULL,
    -- The ERP's code, which differs from the SKU if that is mapped.
    code      TEXT NOT NULL,
    -- The product and its components at any depth, as JSON.
    products  TEXT NOT NULL,
    -- Whether an order or a reservation of another SKU can take these goods.
    is_shared BOOLEAN NOT NULL,
    PRIMARY KEY (tenant_id, sku)
);

INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('stock_products', 'sqlite_autoindex_stock_products_1', '1000000 125000 1 noskipscan');
ANALYZE sqlite_schema;
