-- Back to the settings of the server.

DO $$ BEGIN
ALTER TABLE operations RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE orders RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE order_lines RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE outbox RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE attempts RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE deliveries RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
END $$;
