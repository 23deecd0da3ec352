DROP TABLE stock_products;
