-- Back to the settings of the server.

DO $$ BEGIN
ALTER TABLE claims RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE reservations RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE reservation_lines RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE stock RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE payments RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE messages RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE interventions RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE order_names RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE refunds RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
ALTER TABLE shipments RESET (autovacuum_analyze_threshold, autovacuum_analyze_scale_factor);
END $$;
