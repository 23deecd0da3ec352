//! The application's tables as Diesel sees them. The migrations explain the columns.

diesel::table! {
    orders (id) {
        id -> Text,
        client_id -> Text,
        customer_id -> Text,
        currency -> Text,
        created_at -> Timestamp,
        erp_id -> Nullable<Text>,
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

diesel::table! {
    erp_sales_orders (number) {
        number -> Integer,
        reference -> Text,
        commits_at -> Timestamp,
    }
}
