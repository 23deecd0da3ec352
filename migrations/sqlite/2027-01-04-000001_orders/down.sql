DROP TABLE order_checks;
DROP TABLE shipments;
DROP TABLE refunds;
DROP TABLE payments;
DROP TABLE order_names;
DROP TABLE order_lines;
DROP TABLE orders;
