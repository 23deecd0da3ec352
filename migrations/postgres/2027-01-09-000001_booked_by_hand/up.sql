-- Money that staff have booked in the ERP themselves is stored with its order.
--
-- orders.booked_by_hand is a JSON array, oldest first, or NULL if nothing was booked by hand:
--
--     [{"kind": "refund", "subject": "dlv_1ccb...", "amount": "5.00", "currency": "EUR"}]

ALTER TABLE orders ADD COLUMN booked_by_hand TEXT;
