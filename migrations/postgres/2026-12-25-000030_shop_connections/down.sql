DROP TABLE shop_connections;
