-- An entry of the audit log names its order, as an issue does, so that `erase` finds the entry's
-- reason after its operation or its issue has been deleted. A shop's order that was never imported
-- can be marked as erased.

DO $$ BEGIN
    ALTER TABLE audit_log ADD COLUMN channel TEXT COLLATE "C";
    ALTER TABLE audit_log ADD COLUMN external_order_id TEXT COLLATE "C";
    ALTER TABLE shop_orders ADD COLUMN erased_at TIMESTAMP;

    UPDATE audit_log
    SET channel = orders.channel,
        external_order_id = coalesce(orders.external_order_id, orders.order_id)
    FROM orders
    WHERE orders.tenant_id = audit_log.tenant_id
        AND orders.order_id = audit_log.target_operation_id;

    UPDATE audit_log
    SET channel = orders.channel,
        external_order_id = coalesce(orders.external_order_id, orders.order_id)
    FROM operations, orders
    WHERE operations.tenant_id = audit_log.tenant_id
        AND operations.operation_id = audit_log.target_operation_id
        AND orders.tenant_id = operations.tenant_id
        AND orders.order_id = operations.order_id;

    UPDATE audit_log
    SET channel = issues.channel,
        external_order_id = issues.external_order_id
    FROM issues
    WHERE issues.tenant_id = audit_log.tenant_id
        AND issues.issue_id = audit_log.target_operation_id
        AND issues.external_order_id IS NOT NULL;

    -- Version 0.4.0 has left the reasons for decisions about issues when it erased an order.
    UPDATE audit_log
    SET reason = NULL
    FROM orders
    WHERE orders.tenant_id = audit_log.tenant_id
        AND orders.channel = audit_log.channel
        AND coalesce(orders.external_order_id, orders.order_id) = audit_log.external_order_id
        AND orders.erased_at IS NOT NULL
        AND audit_log.decision <> 'erase';
END $$;
