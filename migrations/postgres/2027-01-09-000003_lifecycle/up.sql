-- orders.last_state_number is the sequence of the latest desired state that was queued for the ERP,
-- or 0 if there has been none but that of the first export. A sequence is a time in microseconds.
--
-- A withdrawn refund keeps its row, so that its external_refund_id stays taken. It is no longer
-- part of its order's ledger.

DO $$ BEGIN
    ALTER TABLE orders ADD COLUMN last_state_number BIGINT NOT NULL DEFAULT 0;
    ALTER TABLE refunds ADD COLUMN withdrawn_at TIMESTAMP;
END $$;
