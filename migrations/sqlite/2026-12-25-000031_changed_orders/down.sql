DROP INDEX orders_changed;
