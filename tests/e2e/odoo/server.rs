//! The real Odoo of one test: a copy of a prepared database, on a server that the tests have started
//! or on the one that `ODOO_ADDRESS` names.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use reqwest::Url;
use serde_json::{Value, json};

use super::installation::{Chart, Process, create_template};
use super::older;
use super::variable::variable;
use support::database::Database;
use support::http1::Message;
use support::raw::RawConnection;
use support::wait::until;

/// The Odoo of one test. Its database ends with this value.
pub struct Odoo {
    template: &'static Template,
    chart: Chart,
    name: String,
    address: SocketAddr,
    /// `None` if it was running before the tests.
    process: RefCell<Option<Process>>,
    /// Its tables.
    pub database: Database,
}

static GENERIC: OnceLock<Template> = OnceLock::new();
static GERMAN: OnceLock<Template> = OnceLock::new();
static AUSTRIAN: OnceLock<Template> = OnceLock::new();
static BRITISH: OnceLock<Template> = OnceLock::new();
static FRENCH: OnceLock<Template> = OnceLock::new();
static AMERICAN: OnceLock<Template> = OnceLock::new();

/// A database that the tests copy, and what `master_data.py` has stored in it.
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
        Self::start_with(Chart::Generic)
    }

    /// Like [`Odoo::start`], with this chart of accounts.
    pub fn start_with(chart: Chart) -> Self {
        let template = template(chart);
        let name = template.copy();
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
            template,
            chart,
            database: template.neighbour(&name),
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

        // Odoo fails a request for each terminated connection that it takes from its pool.
        until(Duration::from_mins(3), "Odoo answers again", || {
            self.try_staff("res.users/context_get", &json!({})).is_ok()
        });
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its major version.
    pub fn version() -> u64 {
        let in_use = [&GERMAN, &AUSTRIAN, &BRITISH, &FRENCH, &AMERICAN]
            .into_iter()
            .find_map(OnceLock::get);
        let in_use = in_use.unwrap_or_else(|| template(Chart::Generic));
        in_use.made["version"]
            .as_u64()
            .expect("the version is a number")
    }

    /// The key of a user with the rights that docs/guides/odoo.md names.
    pub fn key(&self) -> &'static str {
        self.template.made["service"]
            .as_str()
            .expect("the key is text")
    }

    /// The id of the journal in which payments by card are booked.
    pub fn card_journal(&self) -> &'static Value {
        &self.template.made["journal"]
    }

    /// The options of a connection to it. Payments by card are booked.
    pub fn options(&self) -> String {
        self.options_with(&json!({}))
    }

    /// The usual options, with those in `more` added or replaced.
    pub fn options_with(&self, more: &Value) -> String {
        let mut options = json!({
            "database": self.name,
            "login": "service",
            "journals": {"card": self.card_journal()},
            "skus": {"rounding": "ROUNDING", "shipping": "SHIPPING", "discount": "DISCOUNT"},
        });
        if let Some(account) = self.account_for_every_tax() {
            options["acceptRevenueAccounts"] = json!([account]);
        }
        for (name, value) in more.as_object().expect("an object") {
            options[name] = value.clone();
        }
        options.to_string()
    }

    /// The value of `--accept-revenue-account` that the generic chart needs for its one sales account.
    pub fn account_for_every_tax(&self) -> Option<String> {
        let id = &self.template.made["income"];
        (self.chart == Chart::Generic).then(|| format!("account:{id}"))
    }

    /// Copies all rows and counters into a schema that Odoo does not know.
    pub fn back_up(&self) {
        self.database.execute(
            "CREATE SCHEMA backup;
             CREATE TABLE backup.counters AS SELECT * FROM pg_sequences;
             DO $$ DECLARE name text; BEGIN
               FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP
                 EXECUTE format('CREATE TABLE backup.%I AS TABLE ONLY public.%I', name, name);
               END LOOP;
             END $$",
        );
    }

    /// Returns to the state of [`Odoo::back_up`], so that ids and numbers are given out again.
    pub fn restore(&self) {
        // As a replica, PostgreSQL checks no foreign keys.
        self.database.execute(
            "SET session_replication_role = replica;
             DO $$ DECLARE name text; BEGIN
               FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP
                 EXECUTE format('DELETE FROM ONLY public.%I', name);
                 EXECUTE format('INSERT INTO public.%I TABLE backup.%I', name, name);
               END LOOP;
             END $$;
             SELECT setval(sequencename::text, coalesce(last_value, start_value), last_value IS NOT NULL)
             FROM backup.counters;
             RESET session_replication_role",
        );
        self.restart();
    }

    /// The CPU time that its server has used so far, without that of PostgreSQL.
    pub fn cpu_time(&self) -> Duration {
        let process = self.process.borrow();
        let process = process.as_ref().expect("the tests have started this Odoo");
        process.cpu_time()
    }

    /// A request of the administrator, such as `sale.order/action_cancel`. It must succeed.
    pub fn staff(&self, method: &str, body: &Value) -> Value {
        self.try_staff(method, body)
            .unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    fn try_staff(&self, method: &str, body: &Value) -> Result<Value, String> {
        let key = self.template.made["staff"]
            .as_str()
            .expect("the key is text");
        if Self::version() < 19 {
            let mut response = self.post(
                "/jsonrpc",
                "",
                &older::request(&self.name, key, method, body.clone()),
            )?;
            if !response["error"].is_null() {
                return Err(response.to_string());
            }
            return Ok(response["result"].take());
        }
        let headers = format!(
            "Authorization: bearer {key}\r\nX-Odoo-Database: {}\r\n",
            self.name
        );
        self.post(&format!("/json/2/{method}"), &headers, body)
    }

    fn post(&self, path: &str, headers: &str, body: &Value) -> Result<Value, String> {
        let body = body.to_string();
        let question = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        let mut connection = RawConnection::open(self.address());
        connection.send(question.as_bytes());
        let answer = connection.response();
        if answer.status != Some(200) {
            let text = String::from_utf8_lossy(&answer.body);
            return Err(format!("{:?} {text}", answer.status));
        }
        Ok(serde_json::from_slice(&answer.body).expect("Odoo answers in JSON"))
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

    /// The id of a record that Odoo has installed, by its external id, such as `account.1_account_8400`.
    pub fn installed(&self, external_id: &str) -> i64 {
        let entry = format!("ir_model_data WHERE module || '.' || name = '{external_id}'");
        let id = self.lines("res_id", &entry).concat();
        id.parse().unwrap_or_else(|_| panic!("no {external_id}"))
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
        self.template
            .neighbour("postgres")
            .execute(&format!(r#"DROP DATABASE "{}" WITH (FORCE)"#, self.name));
        if let Some(process) = self.process.take() {
            process.release();
        }
    }
}

/// The model and the method that a request calls. Before version 19 they are named in its body.
pub fn call_of(request: &Message) -> (String, String) {
    let path = request.word(1);
    if let Some((model, method)) = path
        .strip_prefix("/json/2/")
        .and_then(|call| call.split_once('/'))
    {
        return (model.to_owned(), method.to_owned());
    }

    let body: Value = serde_json::from_str(&request.body()).unwrap_or_default();
    let arguments = &body["params"]["args"];
    let [model, method] = [3, 4].map(|place| arguments[place].as_str().unwrap_or_default());
    (model.to_owned(), method.to_owned())
}

fn template(chart: Chart) -> &'static Template {
    let (template, url_variable) = match chart {
        Chart::Generic => (&GENERIC, "ODOO_TEMPLATE"),
        Chart::German => (&GERMAN, "ODOO_GERMAN_TEMPLATE"),
        Chart::Austrian => (&AUSTRIAN, "ODOO_AUSTRIAN_TEMPLATE"),
        Chart::British => (&BRITISH, "ODOO_BRITISH_TEMPLATE"),
        Chart::French => (&FRENCH, "ODOO_FRENCH_TEMPLATE"),
        Chart::American => (&AMERICAN, "ODOO_AMERICAN_TEMPLATE"),
    };

    template.get_or_init(|| {
        let url = match variable("ODOO_ADDRESS") {
            Some(_) => variable(url_variable)
                .unwrap_or_else(|| panic!("ODOO_ADDRESS needs {url_variable}; see docs/testing.md")),
            None => create_template(chart),
        };
        let query = "SELECT value::jsonb, pg_get_userbyid(datdba) AS owner FROM ir_config_parameter, pg_database \
                     WHERE key = 'order_service.tests' AND datname = current_database()";
        let mut row = Database::guest(&url).rows(query).pop().expect("master_data.py has run on the template");
        let owner = row["owner"].as_str().expect("a name is text").to_owned();
        Template { url: url.parse().expect("the template has a URL"), owner, made: row["value"].take() }
    })
}
