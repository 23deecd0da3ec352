//! The HTTP server and the cleanup of expired keys.

use std::time::Duration;

use actix_web::web::Data;
use actix_web::{App, HttpServer, rt};

use crate::{api, db, idempotency};

const DEFAULT_ADDRESS: &str = "127.0.0.1:8090";

#[actix_web::main]
pub async fn run(address: Option<&str>, pool: db::Pool) -> std::io::Result<()> {
    let pool = Data::new(pool);
    rt::spawn(delete_expired_keys(pool.clone()));

    let app = move || App::new().app_data(pool.clone()).configure(api::configure);
    let server = HttpServer::new(app).bind(address.unwrap_or(DEFAULT_ADDRESS))?;
    println!("Listening on http://{}", server.addrs()[0]);
    server.run().await
}

async fn delete_expired_keys(pool: Data<db::Pool>) {
    let mut interval = rt::time::interval(Duration::from_mins(10));
    loop {
        interval.tick().await;
        // `db::run` logs a failure, and the next round catches up.
        let _ = db::run(pool.clone(), idempotency::delete_expired).await;
    }
}
