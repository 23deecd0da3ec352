-- Fresh statistics for every table that grows with a tenant's orders.
--
-- PostgreSQL assumes one row for a tenant that its statistics have not seen, and then reads all
-- rows of that tenant to find a few. By default it looks again when a tenth of the table has
-- changed. Beside a large tenant, a new tenant would become slow long before that.

ALTER TABLE claims
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE operations
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE orders
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE order_lines
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE order_names
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE payments
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE refunds
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE shipments
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE order_checks
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE outbox
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE attempts
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE messages
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE inbox_events
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE shop_orders
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE issues
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE interventions
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE stock
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE reservations
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
ALTER TABLE reservation_lines
    SET (autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.002);
