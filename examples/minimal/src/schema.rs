//! The tables as Diesel sees them. The migrations explain the columns.

diesel::table! {
    operations (id) {
        id -> Text,
        client_id -> Text,
        idempotency_key -> Text,
        fingerprint -> Binary,
        created_at -> Timestamp,
        response_expires_at -> Timestamp,
        key_expires_at -> Timestamp,
        response_status -> Integer,
        response_body -> Nullable<Text>,
        resource_id -> Nullable<Text>,
    }
}

diesel::table! {
    orders (id) {
        id -> Text,
        client_id -> Text,
        customer_id -> Text,
        currency -> Text,
        created_at -> Timestamp,
    }
}

diesel::table! {
    order_lines (order_id, number) {
        order_id -> Text,
        number -> Integer,
        sku -> Text,
        quantity -> Integer,
    }
}

diesel::table! {
    stock (sku) {
        sku -> Text,
        available -> Integer,
    }
}
