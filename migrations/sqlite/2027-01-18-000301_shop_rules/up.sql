-- What the inbox has to remember about a shop and its orders after their snapshots have expired.

-- The time zone in which the import start date begins. Existing dates keep their instant.
ALTER TABLE shops ADD COLUMN first_day_zone TEXT NOT NULL DEFAULT 'UTC';

-- The addresses besides the URL whose webhooks are applied, one on each line.
ALTER TABLE shops ADD COLUMN accepted_senders TEXT NOT NULL DEFAULT '';

-- The address of a webhook that is kept unapplied, because it isn't one of those.
ALTER TABLE inbox_events ADD COLUMN sender TEXT;

-- Whether the shop's date of payment is only that of a deposit.
ALTER TABLE shop_orders ADD COLUMN has_only_deposit BOOLEAN NOT NULL DEFAULT FALSE;

-- Whether the shop has completed the order, and nothing else could tell that its goods have left.
ALTER TABLE orders ADD COLUMN is_completed_in_shop BOOLEAN NOT NULL DEFAULT FALSE;
UPDATE orders SET is_completed_in_shop = TRUE, to_ship_since = NULL
WHERE to_ship_since IS NOT NULL
    AND EXISTS (
        SELECT 1 FROM shop_orders
        WHERE shop_orders.tenant_id = orders.tenant_id
            AND shop_orders.channel = orders.channel
            AND shop_orders.external_order_id = orders.external_order_id
            AND (shop_orders.status = 'completed'
                OR replace(shop_orders.snapshot, ' ', '') LIKE '%"date_completed_gmt":"2%')
    )
    AND NOT EXISTS (
        SELECT 1 FROM connections
        WHERE connections.tenant_id = orders.tenant_id
            AND connections.destination = 'erp'
            AND (connections.kind IN ('odoo', 'tryton', 'sandbox')
                OR connections.options LIKE '%"reportsSales":true%')
    );

-- A note now has more of the checkout fields, which must not look like an edit.
UPDATE shops SET reading_changed_at = strftime('%Y-%m-%d %H:%M:%f', 'now') WHERE settings LIKE '%noteFields%';
