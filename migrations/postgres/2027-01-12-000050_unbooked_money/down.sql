ALTER TABLE order_checks DROP COLUMN unbooked_since;
