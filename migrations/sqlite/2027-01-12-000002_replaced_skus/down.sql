ALTER TABLE orders DROP COLUMN replaced_skus;
