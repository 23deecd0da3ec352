ALTER TABLE shop_orders DROP COLUMN shipment;
