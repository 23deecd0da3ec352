ALTER TABLE orders DROP COLUMN booked_by_hand;
