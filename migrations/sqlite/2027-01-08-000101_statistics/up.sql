-- Fixed statistics for every table that grows with a tenant's orders.
--
-- Without statistics, SQLite assumes that a tenant has ten rows, and reads them all to find a few.
-- With fixed ones, it plans alike in every database:
-- https://sqlite.org/lang_analyze.html#fixed_results_of_analyze
--
-- '1000000 125000 3' says that the index has a million entries, that 125,000 of them agree in its
-- first column, and 3 in its first two columns. A partial index has 10,000 entries. A migration
-- that adds an index to one of these tables must add its row, and a test checks that.

-- This statement only creates sqlite_stat1.
ANALYZE sqlite_schema;
DELETE FROM sqlite_stat1;

INSERT INTO sqlite_stat1 (tbl, idx, stat) VALUES
    ('claims', 'claims', '1000000 125000 62500 31250 1 noskipscan'),
    ('operations', 'sqlite_autoindex_operations_1', '1000000 125000 3 noskipscan'),
    ('operations', 'operations_by_order', '10000 1250 1 1 noskipscan'),
    ('operations', 'operations_by_remember_until', '10000 1250 1 noskipscan'),
    ('operations', 'operations_by_replay_until', '10000 1250 1 noskipscan'),
    ('operations', 'operations_by_time', '1000000 125000 3 1 noskipscan'),
    ('operations', 'operations_unresolved', '10000 1250 1 1 noskipscan'),
    ('orders', 'sqlite_autoindex_orders_1', '1000000 125000 3 noskipscan'),
    ('orders', 'sqlite_autoindex_orders_2', '1000000 125000 488 1 noskipscan'),
    ('orders', 'orders_by_channel', '1000000 125000 488 1 noskipscan'),
    ('orders', 'orders_by_customer', '10000 1250 1 1 noskipscan'),
    ('orders', 'orders_by_time', '1000000 125000 3 1 noskipscan'),
    ('orders', 'orders_changed', '10000 1250 1 noskipscan'),
    ('orders', 'orders_refused', '10000 1250 1 1 noskipscan'),
    ('orders', 'orders_to_reindex', '10000 1250 1250 noskipscan'),
    ('orders', 'orders_with_debt', '10000 1250 625 312 1 noskipscan'),
    ('orders', 'orders_with_rare_status', '10000 1250 1 1 noskipscan'),
    ('order_lines', 'order_lines', '1000000 125000 3 1 noskipscan'),
    ('order_names', 'sqlite_autoindex_order_names_1', '1000000 125000 3 1 noskipscan'),
    ('payments', 'sqlite_autoindex_payments_1', '1000000 125000 3 noskipscan'),
    ('payments', 'sqlite_autoindex_payments_2', '1000000 125000 3 1 noskipscan'),
    ('refunds', 'sqlite_autoindex_refunds_1', '1000000 125000 3 noskipscan'),
    ('refunds', 'sqlite_autoindex_refunds_2', '1000000 125000 3 1 noskipscan'),
    ('shipments', 'sqlite_autoindex_shipments_1', '1000000 125000 3 noskipscan'),
    ('shipments', 'sqlite_autoindex_shipments_2', '1000000 125000 3 1 noskipscan'),
    ('order_checks', 'sqlite_autoindex_order_checks_1', '1000000 125000 1 noskipscan'),
    ('order_checks', 'order_checks_by_verdict', '1000000 125000 62500 1 1 noskipscan'),
    ('order_checks', 'order_checks_due', '10000 1250 1 noskipscan'),
    ('outbox', 'sqlite_autoindex_outbox_1', '1000000 125000 3 noskipscan'),
    ('outbox', 'sqlite_autoindex_outbox_2', '1000000 125000 3 1 noskipscan'),
    ('outbox', 'outbox_by_due', '10000 1250 625 312 1 1 noskipscan'),
    ('outbox', 'outbox_by_order', '1000000 125000 3 1 1 noskipscan'),
    ('attempts', 'sqlite_autoindex_attempts_1', '1000000 125000 3 1 noskipscan'),
    ('messages', 'sqlite_autoindex_messages_1', '1000000 125000 3 noskipscan'),
    ('inbox_events', 'sqlite_autoindex_inbox_events_1', '1000000 125000 3 noskipscan'),
    ('inbox_events', 'inbox_events_of_order', '1000000 125000 62500 1 1 1 noskipscan'),
    ('inbox_events', 'inbox_events_pending', '10000 1250 625 1 1 1 noskipscan'),
    ('inbox_events', 'inbox_events_to_forget', '10000 1250 1 noskipscan'),
    ('shop_orders', 'sqlite_autoindex_shop_orders_1', '1000000 125000 62500 1 noskipscan'),
    ('shop_orders', 'shop_orders_holding_stock', '10000 1250 625 noskipscan'),
    ('shop_orders', 'shop_orders_to_forget', '10000 1250 1 noskipscan'),
    ('issues', 'sqlite_autoindex_issues_1', '1000000 125000 3 noskipscan'),
    ('issues', 'issues_of_order', '1000000 125000 62500 1 noskipscan'),
    ('issues', 'issues_open', '10000 1250 1 1 noskipscan'),
    ('issues', 'issues_to_forget', '10000 1250 1 noskipscan'),
    ('interventions', 'sqlite_autoindex_interventions_1', '1000000 125000 3 noskipscan'),
    ('interventions', 'interventions_by_target', '1000000 125000 3 noskipscan'),
    ('interventions', 'interventions_by_time', '1000000 125000 3 1 noskipscan'),
    ('stock', 'sqlite_autoindex_stock_1', '1000000 125000 3 noskipscan'),
    ('reservations', 'sqlite_autoindex_reservations_1', '1000000 125000 3 noskipscan'),
    ('reservations', 'reservations_by_order', '10000 1250 1 noskipscan'),
    ('reservation_lines', 'sqlite_autoindex_reservation_lines_1', '1000000 125000 3 1 noskipscan'),
    ('reservation_lines', 'reservation_lines_held', '10000 1250 1 1 1 noskipscan');

-- This statement makes the connection read the new rows.
ANALYZE sqlite_schema;
