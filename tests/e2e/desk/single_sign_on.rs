//! Single sign-on through a real OpenID provider, the npm package `oidc-provider`. What a provider
//! must not get away with is tested in `tests/it/desk/single_sign_on.rs`.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use insta::assert_snapshot;
use support::database::Dialect;
use support::ports::free_port;
use support::process;
use support::snapshot::masked;
use support::wait::until;
use support::world::{SCOPES, prove};
use thirtyfour::prelude::*;

use super::browser::{Browser, browse};

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/e2e/desk/identity-provider.mjs"
);

/// The provider's process. It ends with this value.
struct Provider(Child);

impl Provider {
    fn start(port: u16, desk: SocketAddr) -> Provider {
        let home = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("identity-provider");
        let child = Command::new("node")
            .current_dir(home)
            .args(["--input-type=module", "-", &port.to_string()])
            .arg(format!("http://{desk}/desk/sign-in/callback"))
            .stdin(File::open(SCRIPT).expect("it is part of the repository"))
            .stdout(Stdio::null())
            .spawn()
            .expect("`make test-desk` installs the provider first");

        let mut provider = Provider(child);
        until(Duration::from_mins(3), "the provider listens", || {
            let ended = provider.0.try_wait().expect("the process is ours");
            assert_eq!(ended, None, "the provider has ended");
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        });
        provider
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn log_in_at_provider(browser: &Browser, login: &str) {
    let submit = browser.button("Sign-in").await;
    for (name, text) in [("login", login), ("password", "any")] {
        let field = browser.driver.find(By::Name(name)).await;
        let typed = field.expect("the form has it").send_keys(text).await;
        typed.expect("a field takes text");
    }
    submit.click().await.expect("the form can be sent");

    browser.reads("Authorize").await;
    browser.click("Continue").await;
}

#[test]
fn a_person_signs_in_through_the_provider_until_their_access_is_removed() {
    prove(Dialect::Sqlite, |world| async move {
        let port = free_port();
        let issuer = format!("http://localhost:{port}");
        let settings = [
            ("ORDERS_OIDC_ISSUER", issuer.as_str()),
            ("ORDERS_OIDC_CLIENT_ID", "desk"),
            ("ORDERS_SECRET_OIDC", "the desk's secret"),
        ];
        world.restart(&settings).await;
        let _provider = Provider::start(port, world.address());

        for tenant in ["acme", "globex"] {
            world.caller(tenant, "shop", SCOPES);
        }
        let run = |command: &str| {
            let arguments: Vec<&str> = command.split(' ').collect();
            let output = process::run(world.database().url(), &arguments, &settings);
            assert!(output.status.success(), "{output:?}");
        };

        browse(world.address(), async |browser: &Browser| {
            // Signing in alone grants nothing.
            browser.go("/desk/audit-log").await;
            browser.click("Continue with single sign-on").await;
            log_in_at_provider(browser, "anna").await;
            assert_snapshot!(browser.text_of(".alone [role=alert]").await, @"You don't have access to this desk. Your email address is anna@shop.example. To get access, give your administrator your subject identifier: anna");
            assert_eq!(browser.accessibility_violations().await, [] as [&str; 0]);

            run("person add --tenant acme --name anna --role operator --email anna@shop.example");
            run("person add --tenant globex --name anna --role viewer --subject anna");
            browser.click("Continue with single sign-on").await;
            browser.shows("[href$='tenant=globex']").await;
            browser.click("acme").await;

            // She arrives at the page that she has asked for.
            browser.shows("#audit-log").await;
            let entries = "return [...document.querySelectorAll('#audit-log tbody tr')]
                .map((row) => `${row.cells[1].innerText}: ${row.cells[2].innerText}`)
                .filter((entry) => entry.includes('anna')).sort().join('\\n')";
            let entries = browser.run(entries).await;
            assert_snapshot!(masked(entries.as_str().expect("it is text")), @"
            access granted: operator, by the address anna@shop.example
            signed in: subject anna of http://localhost:[port]
            ");

            run("person remove --tenant acme --name anna");
            browser.go("/desk/audit-log").await;
            browser.shows("[href^='/desk/sign-in/provider']").await;
        })
        .await;
    });
}
