//! The connection pool.

use std::error::Error;

use actix_web::web::{self, Data};
use diesel::QueryResult;
use diesel::r2d2::{self, ConnectionManager};

use crate::dialect::Db;
use crate::idempotency::internal_error;

pub type Pool = r2d2::Pool<ConnectionManager<Db>>;

/// Runs `work` on a blocking thread, which finishes even if the client disconnects.
pub async fn run<T: Send + 'static>(
    pool: Data<Pool>,
    work: impl FnOnce(&mut Db) -> QueryResult<T> + Send + 'static,
) -> actix_web::Result<T> {
    let task = web::block(move || -> Result<T, Box<dyn Error + Send + Sync>> {
        let mut db = pool.get()?;
        Ok(work(&mut db)?)
    });
    task.await.map_err(internal_error)?.map_err(internal_error)
}
