//! A shop sends no webhook twice. The process that has missed one has the shop asked for it: the inbox may be in another process, and
//! cannot know.

use std::time::Duration;

use diesel::prelude::*;

use crate::db::schema::shops;
use crate::db::{Db, Fault, Pool};
use crate::on_db;

/// The pause between two tries.
const TRY_AGAIN: Duration = Duration::from_secs(1);

/// Makes the shops of a tenant, or of all, due for a look, as soon as the database takes this wish.
pub async fn ask_for_missed(pool: Pool, tenant_id: Option<String>) {
    let of = tenant_id.clone();
    let write = move |db: &mut Db| make_due(db, of.as_deref());
    loop {
        let written = match &tenant_id {
            Some(tenant_id) => pool.run_for(tenant_id, write.clone()).await,
            None => pool.run(write.clone()).await,
        };
        if written.is_ok() {
            return;
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}

fn make_due(db: &mut Db, tenant_id: Option<&str>) -> Result<(), Fault> {
    let now = db.now()?;
    on_db!(db, conn => {
        let mut update = diesel::update(shops::table).set(shops::next_look_at.eq(now)).into_boxed();
        if let Some(tenant_id) = tenant_id {
            update = update.filter(shops::tenant_id.eq(tenant_id));
        }
        update.execute(conn)
    })?;
    Ok(())
}
