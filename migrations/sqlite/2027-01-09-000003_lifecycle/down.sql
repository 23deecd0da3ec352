DELETE FROM refunds WHERE withdrawn_at IS NOT NULL;
ALTER TABLE refunds DROP COLUMN withdrawn_at;
ALTER TABLE orders DROP COLUMN last_state_number;
