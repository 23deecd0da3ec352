//! The real Odoo of one test: a copy of a prepared database, on a server that the tests have started
//! or on the one that `ODOO_ADDRESS` names.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use reqwest::Url;
use serde_json::{Value, json};

use super::installation::{Process, create_template};
use super::older;
use support::database::Database;
use support::raw::RawConnection;

/// The Odoo of one test. Its database ends with this value.
pub struct Odoo {
    name: String,
    address: SocketAddr,
    /// `None` if it was running before the tests.
    process: RefCell<Option<Process>>,
    /// Its tables.
    pub database: Database,
}

/// The database that all others are copies of, and what `master_data.py` has stored in it.
struct Template {
    url: Url,
    owner: String,
    made: Value,
}

impl Template {
    /// Another database of its PostgreSQL.
    fn neighbour(&self, name: &str) -> Database {
        let mut url = self.url.clone();
        url.set_path(name);
        Database::guest(url.as_str())
    }

    /// Returns the name of the copy. A server remembers every name, so none is used again.
    fn copy(&self) -> String {
        static COPIES: AtomicU32 = AtomicU32::new(0);
        let own = self.url.path().trim_start_matches('/');
        let name = format!(
            "{own}_{}_{}",
            std::process::id(),
            COPIES.fetch_add(1, Ordering::Relaxed)
        );
        let create = format!(
            r#"CREATE DATABASE "{name}" OWNER "{}" TEMPLATE "{own}""#,
            self.owner
        );
        self.neighbour("postgres").execute(&create);
        name
    }
}

impl Odoo {
    /// An Odoo with the master data of a small company, and no sale. Returns when it answers.
    pub fn start() -> Self {
        let name = template().copy();
        let (address, process) = if let Some(address) = variable("ODOO_ADDRESS") {
            (
                address
                    .parse()
                    .expect("ODOO_ADDRESS is like 127.0.0.1:8069"),
                None,
            )
        } else {
            let process = Process::take();
            (process.address(), Some(process))
        };
        let odoo = Self {
            database: template().neighbour(&name),
            name,
            address,
            process: RefCell::new(process),
        };
        odoo.staff("res.users/context_get", &json!({}));
        older::add_views(&odoo.database);
        odoo
    }

    /// Kills it, and starts it again on what its database holds. A server that is not ours only
    /// loses its transactions.
    pub fn restart(&self) {
        match &mut *self.process.borrow_mut() {
            Some(process) => process.restart(),
            None => self.database.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                 WHERE datname = current_database() AND pid <> pg_backend_pid()",
            ),
        }
        self.staff("res.users/context_get", &json!({}));
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its major version.
    pub fn version() -> u64 {
        template().made["version"]
            .as_u64()
            .expect("the version is a number")
    }

    /// The key of a user with the rights that docs/guides/odoo.md names.
    pub fn key() -> &'static str {
        template().made["service"]
            .as_str()
            .expect("the key is text")
    }

    /// The options of a connection to it. Payments by card are booked.
    pub fn options(&self) -> String {
        let skus = json!({"rounding": "ROUNDING", "shipping": "SHIPPING", "discount": "DISCOUNT"});
        json!({"database": self.name, "login": "service", "journals": {"card": template().made["journal"]}, "skus": skus}).to_string()
    }

    /// A request of the administrator, such as `sale.order/action_cancel`. It must succeed.
    pub fn staff(&self, method: &str, body: &Value) -> Value {
        let key = template().made["staff"].as_str().expect("the key is text");
        if Self::version() < 19 {
            let mut response = self.post(
                "/jsonrpc",
                "",
                &older::request(&self.name, key, method, body.clone()),
            );
            assert!(response["error"].is_null(), "{method}: {response}");
            return response["result"].take();
        }
        let headers = format!(
            "Authorization: bearer {key}\r\nX-Odoo-Database: {}\r\n",
            self.name
        );
        self.post(&format!("/json/2/{method}"), &headers, body)
    }

    fn post(&self, path: &str, headers: &str, body: &Value) -> Value {
        let body = body.to_string();
        let question = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        let mut connection = RawConnection::open(self.address());
        connection.send(question.as_bytes());
        let answer = connection.response();
        assert_eq!(
            answer.status,
            Some(200),
            "{path}: {}",
            String::from_utf8_lossy(&answer.body)
        );
        serde_json::from_slice(&answer.body).expect("Odoo answers in JSON")
    }

    /// The rows of a table, or of a table and a condition, oldest first: each is these columns with
    /// blanks between them.
    pub fn lines(&self, columns: &str, table: &str) -> Vec<String> {
        let rows = self.database.rows(&format!(
            "SELECT concat_ws(' ', {columns}) AS line FROM {table} ORDER BY id"
        ));
        rows.iter()
            .map(|row| row["line"].as_str().expect("it is text").to_owned())
            .collect()
    }

    /// The id of the newest row of a table, or of a table and a condition.
    pub fn id(&self, table: &str) -> i64 {
        self.lines("id", table)
            .pop()
            .and_then(|id| id.parse().ok())
            .unwrap_or_else(|| panic!("no {table}"))
    }
}

impl Drop for Odoo {
    fn drop(&mut self) {
        template()
            .neighbour("postgres")
            .execute(&format!(r#"DROP DATABASE "{}" WITH (FORCE)"#, self.name));
        if let Some(process) = self.process.take() {
            process.release();
        }
    }
}

fn template() -> &'static Template {
    static TEMPLATE: OnceLock<Template> = OnceLock::new();
    TEMPLATE.get_or_init(|| {
        let url = match variable("ODOO_ADDRESS") {
            Some(_) => variable("ODOO_TEMPLATE").expect("ODOO_ADDRESS needs ODOO_TEMPLATE; see docs/testing.md"),
            None => create_template(),
        };
        let query = "SELECT value::jsonb, pg_get_userbyid(datdba) AS owner FROM ir_config_parameter, pg_database \
                     WHERE key = 'order_service.tests' AND datname = current_database()";
        let mut row = Database::guest(&url).rows(query).pop().expect("master_data.py has run on the template");
        let owner = row["owner"].as_str().expect("a name is text").to_owned();
        Template { url: url.parse().expect("ODOO_TEMPLATE is a URL"), owner, made: row["value"].take() }
    })
}

#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
