-- A payment in the ERP now releases its order. Money that is dated no later than this moment's day
-- may have been booked before the upgrade, and is left to an operator.

ALTER TABLE shops ADD COLUMN erp_payments_after TIMESTAMP;
UPDATE shops SET erp_payments_after = strftime('%Y-%m-%d %H:%M:%f', 'now');
