ALTER TABLE orders DROP COLUMN is_completed_in_shop;
ALTER TABLE shop_orders DROP COLUMN has_only_deposit;
DELETE FROM inbox_events WHERE source = 'other_site';
ALTER TABLE inbox_events DROP COLUMN sender;
ALTER TABLE shops DROP COLUMN accepted_senders;
ALTER TABLE shops DROP COLUMN first_day_zone;
