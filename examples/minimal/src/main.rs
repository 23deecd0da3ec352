//! A minimal idempotent API. Usage: `minimal [ADDRESS] [DATABASE_FILE]`.

mod api;
mod db;
mod idempotency;

use std::error::Error;
use std::time::Duration;

use actix_web::web::Data;
use actix_web::{App, HttpServer, rt};

#[actix_web::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let pool = Data::new(db::open(&arguments.next().unwrap_or_else(|| "minimal.db".to_owned()))?);
    rt::spawn(delete_expired_keys(pool.clone()));

    let server = HttpServer::new(move || {
        let routes = (api::create_order, api::cancel_order, api::get_order, api::get_operation);
        App::new().app_data(pool.clone()).service(routes)
    })
    .bind(address)?;
    println!("Listening on http://{}", server.addrs()[0]);
    Ok(server.run().await?)
}

async fn delete_expired_keys(pool: Data<db::Pool>) {
    let mut interval = rt::time::interval(Duration::from_mins(10));
    loop {
        interval.tick().await;
        // `db::run` logs a failure, and the next round catches up.
        let _ = db::run(pool.clone(), idempotency::delete_expired).await;
    }
}
