DROP INDEX reservation_lines_held;
CREATE INDEX reservation_lines_held ON reservation_lines (tenant_id, sku, held_until) WHERE held_until IS NOT NULL;
