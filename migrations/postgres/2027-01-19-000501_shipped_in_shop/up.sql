-- What has been decided about the goods of an order whose status in the shop means "shipped".
ALTER TABLE shop_orders ADD COLUMN shipment TEXT;
