DO $$ BEGIN

DROP TABLE corrections;
ALTER TABLE payments DROP COLUMN booked_by_hand;
ALTER TABLE payments DROP COLUMN split;
ALTER TABLE refunds DROP COLUMN booked_by_hand;
ALTER TABLE orders DROP COLUMN has_manual_bookings;
ALTER TABLE orders DROP COLUMN has_corrections;
ALTER TABLE orders ADD COLUMN booked_by_hand TEXT;
ALTER TABLE orders ADD COLUMN reversals TEXT;

END $$;
