DROP INDEX orders_to_reindex;
DROP INDEX orders_with_debt;
ALTER TABLE orders DROP COLUMN debt;
ALTER TABLE orders DROP COLUMN payment_status;
