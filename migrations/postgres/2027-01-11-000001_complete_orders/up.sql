-- After this migration every order has a payment status and its search terms, so nothing has to find
-- the orders without them. src/orders/backfill.rs fills both in, within the same transaction.

DROP INDEX orders_to_reindex;
