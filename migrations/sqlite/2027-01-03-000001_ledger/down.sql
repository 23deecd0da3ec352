ALTER TABLE refunds DROP COLUMN split;
ALTER TABLE orders DROP COLUMN returned;
ALTER TABLE orders DROP COLUMN accepted_unpaid;
ALTER TABLE orders DROP COLUMN lowered_lines;
ALTER TABLE orders DROP COLUMN was_paid_in_full;
ALTER TABLE orders DROP COLUMN on_hold;
