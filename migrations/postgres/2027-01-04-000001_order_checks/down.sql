DROP TABLE order_checks;
