//! The API user can read when its own key expires.

use insta::assert_snapshot;
use support::db_test;
use support::world::World;

use super::server::Odoo;
use super::tenant::Tenant;
use super::wording::{lines_with, masked};

#[db_test(postgres)]
async fn a_key_with_ten_days_left_is_reported(world: World) {
    let tenant = Tenant::of(&world);
    let warnings = async || {
        tenant.restart_poll();
        assert_eq!(tenant.poll().await, None);

        let check = tenant.connect(&[]);
        let issues = world.count("issues WHERE state = 'open' AND code = 'erp_key_expiring'");
        (masked(&lines_with("warning:", &check)), issues)
    };
    let expire_in = |login: &str, days: u32| {
        tenant.odoo.database.execute(&format!(
            "UPDATE public.res_users_apikeys SET expiration_date = now() + interval '{days} days' \
             WHERE user_id = (SELECT id FROM public.res_users WHERE login = '{login}')"
        ));
    };

    assert_eq!(warnings().await, (String::new(), 0));

    // Keys expire since Odoo 18.
    if Odoo::version() < 18 {
        return;
    }

    expire_in("service", 10);
    let (warning, issues) = warnings().await;
    assert_snapshot!(warning, @"warning: An API key of the service's user in the ERP expires on [date]. Ask your administrator to replace it before then, or orders will stop reaching the ERP. Create a new key, put it in the connection's secret variable and restart the service. Then delete the old key in the ERP, which clears this warning.");
    assert_eq!(issues, 1);

    expire_in("service", 90);
    expire_in("admin", 10);
    assert_eq!(warnings().await, (String::new(), 0));
}
