-- The SKUs that edits have told the ERP to replace: a JSON array of pairs of a lineId and a SKU, or
-- NULL if there are none. A report that still has one of them differs from the order.

ALTER TABLE orders ADD COLUMN replaced_skus TEXT;
