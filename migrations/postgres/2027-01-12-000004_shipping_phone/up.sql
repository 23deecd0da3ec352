-- This version reads the telephone number of a shipping address. An order that was imported before
-- lacks it, and the inbox must not take that for an edit in the shop.

UPDATE shops SET reading_changed_at = CURRENT_TIMESTAMP AT TIME ZONE 'UTC';
