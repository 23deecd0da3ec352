ALTER TABLE shops DROP COLUMN erp_payments_after;
