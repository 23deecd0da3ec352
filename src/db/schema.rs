//! Diesel's view of the tables, in the types that both databases share. The migrations are the
//! source of truth, and a test compares the two. `docs/schema.sql` shows the full schema.

#![allow(missing_docs, reason = "the columns are explained in the migrations")]

diesel::table! {
    tenants (tenant_id) {
        tenant_id -> Text,
        created_at -> Timestamp,
    }
}

diesel::table! {
    clients (tenant_id, client_id) {
        tenant_id -> Text,
        client_id -> Text,
        created_at -> Timestamp,
    }
}

diesel::table! {
    api_keys (key_hash) {
        key_hash -> Text,
        key_id -> Text,
        tenant_id -> Text,
        client_id -> Text,
        scopes -> Text,
        created_at -> Timestamp,
        revoked_at -> Nullable<Timestamp>,
        last_used_at -> Nullable<Timestamp>,
        is_revoked -> Bool,
    }
}

diesel::table! {
    desk_sessions (token_hash) {
        token_hash -> Text,
        key_hash -> Text,
        expires_at -> Timestamp,
    }
}

diesel::table! {
    people (tenant_id, name) {
        tenant_id -> Text,
        name -> Text,
        role -> Text,
        issuer -> Text,
        email -> Nullable<Text>,
        subject -> Nullable<Text>,
        key_hash -> Text,
    }
}

diesel::table! {
    claims (tenant_id, client_id, command, idempotency_key) {
        tenant_id -> Text,
        client_id -> Text,
        command -> Text,
        idempotency_key -> Text,
        fingerprint -> Text,
        operation_id -> Text,
        created_at -> Timestamp,
    }
}

diesel::table! {
    operations (tenant_id, operation_id) {
        tenant_id -> Text,
        operation_id -> Text,
        client_id -> Text,
        command -> Text,
        idempotency_key -> Text,
        status -> Text,
        error -> Nullable<Text>,
        order_id -> Nullable<Text>,
        resource -> Nullable<Text>,
        response_status -> Integer,
        response_content_type -> Text,
        response_location -> Nullable<Text>,
        response_body -> Nullable<Text>,
        field_digests -> Nullable<Text>,
        trace_id -> Text,
        created_at -> Timestamp,
        updated_at -> Timestamp,
        completed_at -> Nullable<Timestamp>,
        replay_until -> Nullable<Timestamp>,
        retain_until -> Nullable<Timestamp>,
    }
}

diesel::table! {
    orders (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        channel -> Text,
        external_order_id -> Nullable<Text>,
        customer_id -> Nullable<Text>,
        currency -> Text,
        status -> Text,
        reference -> Text,
        erp_reference -> Nullable<Text>,
        paid_amount -> Text,
        document -> Text,
        version -> BigInt,
        created_at -> Timestamp,
        updated_at -> Timestamp,
        given_up_at -> Nullable<Timestamp>,
        erased_at -> Nullable<Timestamp>,
        refunded_amount -> Text,
        fulfilment -> Text,
        held -> Bool,
        cancelled_by -> Nullable<Text>,
        reopened_version -> Nullable<BigInt>,
        on_hold -> Bool,
        was_paid_in_full -> Bool,
        returned -> Nullable<Text>,
        accepted_unpaid -> Nullable<Text>,
        reduced_lines -> Nullable<Text>,
        payment_status -> Nullable<Text>,
        debt -> BigInt,
        has_manual_bookings -> Bool,
        has_corrections -> Bool,
    }
}

// More columns of `orders`. Diesel takes at most 32 for one table, unless a feature is enabled that
// makes it much slower to compile.
diesel::table! {
    #[sql_name = "orders"]
    order_sequences (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        last_sequence -> BigInt,
    }
}

diesel::table! {
    #[sql_name = "orders"]
    order_skus (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        replaced_skus -> Nullable<Text>,
    }
}

diesel::table! {
    #[sql_name = "orders"]
    order_dates (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        created_at -> Timestamp,
        placed_at -> Nullable<Timestamp>,
        to_ship_since -> Nullable<Timestamp>,
        is_completed_in_shop -> Bool,
    }
}

// The columns that a new order sets.
diesel::table! {
    #[sql_name = "orders"]
    new_orders (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        channel -> Text,
        external_order_id -> Nullable<Text>,
        customer_id -> Nullable<Text>,
        currency -> Text,
        status -> Text,
        reference -> Text,
        paid_amount -> Text,
        payment_status -> Nullable<Text>,
        held -> Bool,
        document -> Text,
        version -> BigInt,
        created_at -> Timestamp,
        updated_at -> Timestamp,
        placed_at -> Nullable<Timestamp>,
    }
}

diesel::table! {
    order_checks (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        ordered_at -> Timestamp,
        verdict -> Text,
        comparison -> Nullable<Text>,
        checked_at -> Nullable<Timestamp>,
        due_at -> Nullable<Timestamp>,
        requested_at -> Nullable<Timestamp>,
        failing_since -> Nullable<Timestamp>,
        invoicing_waits_for -> Nullable<Text>,
        unbooked_since -> Nullable<Timestamp>,
        leased_until -> Nullable<Timestamp>,
        prompted_at -> Nullable<Timestamp>,
        cancelled_since -> Nullable<Timestamp>,
        quotation_since -> Nullable<Timestamp>,
    }
}

diesel::table! {
    order_names (tenant_id, name, order_id) {
        tenant_id -> Text,
        name -> Text,
        order_id -> Text,
    }
}

diesel::table! {
    order_lines (tenant_id, order_id, line_no) {
        tenant_id -> Text,
        order_id -> Text,
        line_no -> Integer,
        kind -> Text,
        sku -> Nullable<Text>,
        qty -> Text,
        document -> Text,
    }
}

diesel::table! {
    outbox (tenant_id, message_id) {
        tenant_id -> Text,
        message_id -> Text,
        operation_id -> Text,
        destination -> Text,
        kind -> Text,
        order_id -> Text,
        position -> BigInt,
        state -> Text,
        payload -> Text,
        created_at -> Timestamp,
        next_attempt_at -> Timestamp,
        attempts -> Integer,
        counted_attempts -> Integer,
        failing_since -> Nullable<Timestamp>,
        lease_token -> Nullable<Text>,
        unknown_since -> Nullable<Timestamp>,
        resend_requested -> Integer,
        last_outcome -> Nullable<Text>,
        trace_id -> Text,
        destination_changed -> Integer,
        traceparent -> Text,
        acknowledged_at -> Nullable<Timestamp>,
    }
}

diesel::table! {
    attempts (tenant_id, message_id, number) {
        tenant_id -> Text,
        message_id -> Text,
        number -> Integer,
        started_at -> Timestamp,
        ended_at -> Nullable<Timestamp>,
        outcome -> Nullable<Text>,
        detail -> Nullable<Text>,
        trace_id -> Text,
        code -> Nullable<Text>,
        unmapped -> Nullable<Text>,
    }
}

diesel::table! {
    connections (tenant_id, destination) {
        tenant_id -> Text,
        destination -> Text,
        kind -> Text,
        url -> Nullable<Text>,
        secret_name -> Nullable<Text>,
        options -> Text,
        failures -> Integer,
        paused_until -> Nullable<Timestamp>,
        pause_reason -> Nullable<Text>,
        created_at -> Timestamp,
        updated_at -> Timestamp,
        circuit_open_since -> Nullable<Timestamp>,
        pause_outcome -> Nullable<Text>,
        restored_at -> Nullable<Timestamp>,
        next_poll_at -> Nullable<Timestamp>,
        polled_until -> Nullable<Timestamp>,
        poll_error -> Nullable<Text>,
        stalled_at -> Nullable<Timestamp>,
        mappings -> Text,
        paused_at -> Nullable<Timestamp>,
        last_error -> Nullable<Text>,
        last_error_at -> Nullable<Timestamp>,
        allow_private -> Bool,
        has_confirmed -> Bool,
        numbered_types -> Text,
        poll_failures -> Integer,
        removed_at -> Nullable<Timestamp>,
        announced_shipments -> Integer,
    }
}

diesel::table! {
    audit_log (tenant_id, operation_id) {
        tenant_id -> Text,
        operation_id -> Text,
        target_operation_id -> Text,
        client_id -> Text,
        decision -> Text,
        erp_reference -> Nullable<Text>,
        reason -> Nullable<Text>,
        trace_id -> Text,
        created_at -> Timestamp,
        channel -> Nullable<Text>,
        external_order_id -> Nullable<Text>,
    }
}

diesel::table! {
    stock (tenant_id, sku) {
        tenant_id -> Text,
        sku -> Text,
        on_hand -> BigInt,
        created_at -> Timestamp,
        updated_at -> Timestamp,
        read_at -> Nullable<Timestamp>,
    }
}

diesel::table! {
    stock_products (tenant_id, sku) {
        tenant_id -> Text,
        sku -> Text,
        code -> Text,
        products -> Text,
        is_shared -> Bool,
    }
}

diesel::table! {
    stock_syncs (tenant_id, channel) {
        tenant_id -> Text,
        channel -> Text,
        enabled -> Bool,
        enabled_at -> Timestamp,
        buffer -> Integer,
        next_round_at -> Timestamp,
        lease_token -> Nullable<Text>,
        synced_at -> Nullable<Timestamp>,
        error -> Nullable<Text>,
        lost_responses -> BigInt,
        unverified -> Text,
        paused_at -> Nullable<Timestamp>,
        prices_enabled -> Bool,
        price_limit -> Integer,
        failures -> Integer,
    }
}

diesel::table! {
    reservations (tenant_id, reservation_id) {
        tenant_id -> Text,
        reservation_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        order_id -> Nullable<Text>,
        expires_at -> Nullable<Timestamp>,
        released_at -> Nullable<Timestamp>,
        created_at -> Timestamp,
    }
}

diesel::table! {
    reservation_lines (tenant_id, reservation_id, line_no) {
        tenant_id -> Text,
        reservation_id -> Text,
        line_no -> Integer,
        sku -> Text,
        qty -> BigInt,
        held_until -> Nullable<Timestamp>,
    }
}

diesel::table! {
    payments (tenant_id, payment_id) {
        tenant_id -> Text,
        payment_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        reference -> Nullable<Text>,
        document -> Text,
        created_at -> Timestamp,
        booked_by_hand -> Bool,
        split -> Nullable<Text>,
    }
}

diesel::table! {
    refunds (tenant_id, refund_id) {
        tenant_id -> Text,
        refund_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        external_refund_id -> Nullable<Text>,
        document -> Text,
        created_at -> Timestamp,
        split -> Nullable<Text>,
        withdrawn_at -> Nullable<Timestamp>,
        booked_by_hand -> Bool,
    }
}

diesel::table! {
    corrections (tenant_id, order_id, number) {
        tenant_id -> Text,
        order_id -> Text,
        number -> Integer,
        kind -> Text,
        target -> Nullable<Text>,
        client_id -> Text,
        operation_id -> Text,
        document -> Text,
        created_at -> Timestamp,
    }
}

diesel::table! {
    shipments (tenant_id, shipment_id) {
        tenant_id -> Text,
        shipment_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        external_shipment_id -> Text,
        document -> Text,
        created_at -> Timestamp,
        updated_at -> Timestamp,
    }
}

diesel::table! {
    messages (tenant_id, message_id) {
        tenant_id -> Text,
        message_id -> Text,
        order_id -> Text,
        client_id -> Text,
        operation_id -> Text,
        template -> Text,
        locale -> Text,
        status -> Text,
        created_at -> Timestamp,
        updated_at -> Timestamp,
    }
}

diesel::table! {
    shops (tenant_id, channel) {
        tenant_id -> Text,
        channel -> Text,
        path -> Text,
        kind -> Text,
        secret_name -> Text,
        api_key_name -> Nullable<Text>,
        url -> Nullable<Text>,
        settings -> Text,
        key_hash -> Text,
        paused_at -> Nullable<Timestamp>,
        next_poll_at -> Timestamp,
        seen_until -> Timestamp,
        created_at -> Timestamp,
        webhook_error -> Nullable<Text>,
        webhook_error_since -> Nullable<Timestamp>,
        poll_error -> Nullable<Text>,
        poll_error_since -> Nullable<Timestamp>,
        page_size -> Integer,
        compared_until -> Nullable<Timestamp>,
        webhook_disabled -> Bool,
        reading_changed_at -> Nullable<Timestamp>,
        allow_private -> Bool,
        poll_failures -> Integer,
        removed_at -> Nullable<Timestamp>,
        refunds_compared_until -> Nullable<Text>,
        erp_payments_after -> Nullable<Timestamp>,
        has_shipped_on_hold -> Bool,
        first_day_zone -> Text,
        accepted_senders -> Text,
    }
}

diesel::table! {
    inbox_events (tenant_id, event_id) {
        tenant_id -> Text,
        event_id -> Text,
        channel -> Text,
        external_order_id -> Nullable<Text>,
        source -> Text,
        topic -> Text,
        received_at -> Timestamp,
        due_at -> Nullable<Timestamp>,
        forget_at -> Nullable<Timestamp>,
        body -> Text,
        sender -> Nullable<Text>,
    }
}

diesel::table! {
    shop_orders (tenant_id, channel, external_order_id) {
        tenant_id -> Text,
        channel -> Text,
        external_order_id -> Text,
        modified_at -> Nullable<Timestamp>,
        deleted_at -> Nullable<Timestamp>,
        identity -> Nullable<Text>,
        source -> Text,
        received_at -> Timestamp,
        forget_at -> Nullable<Timestamp>,
        snapshot -> Nullable<Text>,
        holds_stock -> Bool,
        erased_at -> Nullable<Timestamp>,
        status -> Nullable<Text>,
        has_only_deposit -> Bool,
        shipment -> Nullable<Text>,
    }
}

diesel::table! {
    issues (tenant_id, issue_id) {
        tenant_id -> Text,
        issue_id -> Text,
        channel -> Text,
        external_order_id -> Nullable<Text>,
        code -> Text,
        subject -> Text,
        params -> Text,
        summary -> Nullable<Text>,
        state -> Text,
        created_at -> Timestamp,
        checked_at -> Timestamp,
        forget_at -> Nullable<Timestamp>,
    }
}

diesel::table! {
    recipients (tenant_id, address) {
        tenant_id -> Text,
        address -> Text,
        channel -> Text,
        desk_url -> Nullable<Text>,
        announced -> Text,
        next_check_at -> Timestamp,
        sent_at -> Nullable<Timestamp>,
        error -> Nullable<Text>,
        allow_private -> Bool,
    }
}

diesel::table! {
    statement_orders (tenant_id, order_id) {
        tenant_id -> Text,
        order_id -> Text,
        version -> BigInt,
        first_at -> Timestamp,
        last_at -> Timestamp,
        shop -> Nullable<Text>,
        erp -> Nullable<Text>,
        rules -> Integer,
    }
}

diesel::table! {
    statement_cursors (tenant_id) {
        tenant_id -> Text,
        created_until -> Timestamp,
        created_order_id -> Text,
        changed_until -> Timestamp,
        changed_order_id -> Text,
        rules -> Integer,
    }
}

diesel::allow_tables_to_appear_in_same_query!(order_checks, statement_orders);
diesel::allow_tables_to_appear_in_same_query!(tenants, clients, api_keys, desk_sessions, people);
diesel::allow_tables_to_appear_in_same_query!(orders, inbox_events, shop_orders, issues);
diesel::allow_tables_to_appear_in_same_query!(api_keys, connections, claims, operations);
diesel::allow_tables_to_appear_in_same_query!(orders, order_lines, outbox);
diesel::allow_tables_to_appear_in_same_query!(orders, order_checks);
diesel::allow_tables_to_appear_in_same_query!(orders, refunds);
diesel::allow_tables_to_appear_in_same_query!(outbox, attempts, connections);
diesel::allow_tables_to_appear_in_same_query!(outbox, operations);
diesel::allow_tables_to_appear_in_same_query!(operations, attempts);
diesel::allow_tables_to_appear_in_same_query!(operations, orders);
diesel::allow_tables_to_appear_in_same_query!(attempts, orders);
diesel::allow_tables_to_appear_in_same_query!(audit_log, operations);
diesel::allow_tables_to_appear_in_same_query!(outbox, messages);
diesel::allow_tables_to_appear_in_same_query!(reservations, reservation_lines);
