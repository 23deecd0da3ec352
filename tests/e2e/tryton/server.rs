//! Runs a real Tryton on a copy of the database from `tests/tools/need-tryton.sh`, and queries that
//! database.

use std::cell::RefCell;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use diesel::connection::SimpleConnection;
use diesel::{Connection, SqliteConnection};
use serde_json::{Value, json};
use support::database::sqlite_rows;
use support::ports::free_port;
use support::raw::RawConnection;
use support::wait::until;
use tempfile::TempDir;

const SERVE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/tools/tryton/serve.py"
);
const MISSING: &str =
    "the ERP of the tests is not set up; `make test-erp` does that, and runs them";
/// A start takes two seconds on an idle machine; this is a limit for one that hangs.
const START_LIMIT: Duration = Duration::from_mins(1);
/// How long anything else may take that the ERP does.
const LIMIT: Duration = Duration::from_secs(30);

/// The ERP of one test. Its process is killed and reaped with this value, so a test that panics
/// leaves none behind.
pub struct Tryton {
    home: TempDir,
    port: u16,
    key: Value,
    server: RefCell<Option<Child>>,
}

impl Tryton {
    /// A Tryton with the master data of a small company, and no sale. Returns when it answers.
    pub fn start() -> Self {
        let pristine = pristine();
        assert!(pristine.join("stamp").is_file(), "{MISSING}");
        let home = tempfile::Builder::new()
            .prefix("orders-tryton-")
            .tempdir()
            .expect("a directory for the ERP");
        fs::copy(pristine.join("erp.sqlite"), home.path().join("erp.sqlite"))
            .expect("the database can be copied");
        let configuration = format!(
            "[database]\nuri = sqlite://\npath = {}\nlist = False\n",
            home.path().display()
        );
        fs::write(home.path().join("trytond.conf"), configuration).expect("the directory is ours");
        let key = fs::read_to_string(pristine.join("key.json")).expect("the script wrote it");
        let key = serde_json::from_str(&key).expect("the script wrote JSON");
        let tryton = Self {
            home,
            port: free_port(),
            key,
            server: RefCell::default(),
        };
        tryton.resume();
        tryton
    }

    /// Ends it at once, as a power cut does to a process (SIGKILL).
    pub fn kill(&self) {
        let mut server = self.server.take().expect("it runs");
        server.kill().expect("the process is ours");
        server.wait().expect("the process is ours");
    }

    /// Starts it again, at the same address and on what its database holds. Returns when it
    /// answers.
    pub fn resume(&self) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log())
            .expect("the directory is ours");
        let server = Command::new(pristine().join("venv/bin/python"))
            .arg(SERVE)
            .arg(self.port.to_string())
            .env_clear()
            .env("TRYTOND_CONFIG", self.home.path().join("trytond.conf"))
            .env("TRYTOND_DATABASE_NAMES", "erp")
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("a file handle can be doubled"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("{MISSING}: {error}"));
        let before = self.server.replace(Some(server));
        assert!(before.is_none(), "it runs already");
        until(START_LIMIT, "the ERP is ready or has ended", || {
            self.has_ended() || self.is_ready()
        });
        assert!(
            !self.has_ended(),
            "the ERP ended at its start:\n{}",
            self.said()
        );
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// The key of a user who may sell.
    pub fn bearer(&self) -> &str {
        self.key["bearer"].as_str().expect("the key is text")
    }

    /// The id of the web shop whose sales the orders become.
    pub fn web_shop(&self) -> u32 {
        self.key["web_shop"]
            .as_u64()
            .and_then(|id| id.try_into().ok())
            .expect("the id is a number")
    }

    /// The rows of a query on its database, each an object with the columns as its fields.
    pub fn rows(&self, query: &str) -> Vec<Value> {
        sqlite_rows(&mut self.open(), query).unwrap_or_else(|error| panic!("{query}: {error}"))
    }

    /// A request of a field of the staff, such as `POST sale.sale/1/cancel`. It must succeed;
    /// warnings are accepted.
    pub fn staff(&self, request: &str, body: &Value) -> Value {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let context = URL_SAFE
            .encode(json!({"company": self.key["company"], "_skip_warnings": true}).to_string());
        let (key, body) = (
            self.key["staff"].as_str().expect("the key is text"),
            body.to_string(),
        );
        let mut connection = RawConnection::open(self.address());
        let question = format!(
            "{method} /erp/rest/model/{path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {key}\r\n\
             X-Tryton-Context: {context}\r\nAccept: application/json\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        connection.send(question.as_bytes());
        let answer = connection.response();
        assert_eq!(
            answer.status,
            Some(200),
            "{request}: {}",
            String::from_utf8_lossy(&answer.body)
        );
        serde_json::from_slice(&answer.body).expect("the ERP answers in JSON")
    }

    /// The warehouse ships so many pieces of each open line of a confirmed sale, by DHL. Tryton
    /// plans a new shipment for the rest. Returns the id of the shipment.
    pub fn ship(&self, reference: &str, qty: u32, tracking_number: Option<&str>) -> u64 {
        let (id, moves) = self.open_shipment(reference);
        let shipment = format!("stock.shipment.out/{id}");
        self.staff(&format!("POST {shipment}/draft"), &json!({}));
        for one in moves {
            self.staff(
                &format!("PUT stock.move/{}", one["id"]),
                &json!({"quantity": qty}),
            );
        }
        self.staff(
            &format!("PUT {shipment}"),
            &json!({"carrier": 1, "shipping_reference": tracking_number}),
        );
        for button in ["wait", "assign_force", "pick", "pack", "do"] {
            self.staff(&format!("POST {shipment}/{button}"), &json!({}));
        }
        id
    }

    /// The staff cancel a sale. Of a confirmed one they cancel the shipment, and ignore its moves
    /// as "Handle Shipment Exception" does.
    pub fn cancel(&self, reference: &str) {
        let sale = self
            .rows(&format!(
                "SELECT id, state FROM sale_sale WHERE web_id = '{reference}'"
            ))
            .remove(0);
        let is_confirmed = sale["state"] != "draft" && sale["state"] != "quotation";
        if is_confirmed {
            let (id, moves) = self.open_shipment(reference);
            self.staff(&format!("POST stock.shipment.out/{id}/cancel"), &json!({}));
            for one in moves {
                self.staff(
                    &format!("PUT sale.line/{}", one["line"]),
                    &json!({"moves_ignored": [["add", [one["id"]]]]}),
                );
            }
        }
        let button = if is_confirmed { "process" } else { "cancel" };
        self.staff(
            &format!("POST sale.sale/{}/{button}", sale["id"]),
            &json!({}),
        );
    }

    /// Staff confirm a sale like the one that *Return Sale* makes, with these quantities of the first
    /// line's product.
    pub fn follow_up(&self, reference: &str, quantities: &[i32]) {
        let sale = self
            .rows(&format!(
                "SELECT s.id AS id, party, invoice_address, shipment_address, currency, company, \
                 warehouse, product, unit FROM sale_sale s JOIN sale_line l ON l.sale = s.id \
                 WHERE web_id = '{reference}' ORDER BY l.id"
            ))
            .remove(0);
        let price = json!({"__class__": "Decimal", "decimal": "0"});
        let line = |qty| json!({"product": sale["product"], "unit": sale["unit"], "quantity": qty, "unit_price": price});
        let lines: Vec<Value> = quantities.iter().map(line).collect();

        let mut values =
            json!({"origin": format!("sale.sale,{}", sale["id"]), "lines": [["create", lines]]});
        for field in [
            "party",
            "invoice_address",
            "shipment_address",
            "currency",
            "company",
            "warehouse",
        ] {
            values[field] = sale[field].clone();
        }
        let id = self.staff("POST sale.sale", &values)["id"].clone();
        for button in ["quote", "confirm"] {
            self.staff(&format!("POST sale.sale/{id}/{button}"), &json!({}));
        }
        self.until(
            &format!("sale_sale WHERE id = {id} AND state = 'processing'"),
            1,
        );
    }

    /// Waits for the shipment that Tryton plans for a sale; returns its id and its moves.
    fn open_shipment(&self, reference: &str) -> (u64, Vec<Value>) {
        let open = format!(
            "stock_move m JOIN sale_line l ON m.origin = 'sale.line,' || l.id JOIN sale_sale s ON s.id = l.sale \
             JOIN stock_shipment_out o ON m.shipment = 'stock.shipment.out,' || o.id WHERE s.web_id = '{reference}' AND o.state = 'waiting'"
        );
        self.until(&open, 1);
        let moves = self.rows(&format!(
            "SELECT m.id AS id, l.id AS line, o.id AS shipment FROM {open}"
        ));
        (
            moves[0]["shipment"].as_u64().expect("an id is a number"),
            moves,
        )
    }

    /// How many rows a table, or a table and a condition, has.
    pub fn count(&self, what: &str) -> usize {
        let rows = self.rows(&format!("SELECT count(*) AS found FROM {what}"));
        rows[0]["found"]
            .as_u64()
            .and_then(|count| count.try_into().ok())
            .expect("count(*) is an integer")
    }

    /// The references of its sales, each as often as there is a sale of it.
    pub fn references(&self) -> Vec<String> {
        let rows = self.rows("SELECT web_id FROM sale_sale ORDER BY web_id");
        rows.iter()
            .map(|row| {
                row["web_id"]
                    .as_str()
                    .expect("every sale is of the web shop")
                    .to_owned()
            })
            .collect()
    }

    /// Runs statements past it, to set a scene or to break something.
    pub fn execute(&self, statements: &str) {
        self.open()
            .batch_execute(statements)
            .unwrap_or_else(|error| panic!("{statements}: {error}"));
    }

    /// Takes the lock that every write needs, until the value that this returns is gone.
    pub fn lock(&self) -> Lock {
        let mut connection = self.open();
        connection
            .batch_execute("BEGIN IMMEDIATE")
            .expect("the lock comes free");
        Lock {
            _connection: connection,
        }
    }

    /// Waits until a transaction of its own holds that lock.
    pub fn until_it_writes(&self) {
        let mut connection = self.open();
        until(LIMIT, "the ERP writes", || {
            connection
                .batch_execute("PRAGMA busy_timeout = 0; BEGIN IMMEDIATE; ROLLBACK")
                .is_err()
        });
    }

    /// Waits until a table, or a table and a condition, has so many rows.
    pub fn until(&self, what: &str, count: usize) {
        until(LIMIT, &format!("the ERP has {count} of {what}"), || {
            self.count(what) >= count
        });
    }

    fn open(&self) -> SqliteConnection {
        let file = self.home.path().join("erp.sqlite");
        let mut connection =
            SqliteConnection::establish(&file.to_string_lossy()).expect("the file opens");
        connection
            .batch_execute("PRAGMA busy_timeout = 20000")
            .expect("SQLite knows this setting");
        connection
    }

    fn has_ended(&self) -> bool {
        let mut server = self.server.borrow_mut();
        server
            .as_mut()
            .is_none_or(|server| server.try_wait().expect("the process is ours").is_some())
    }

    fn is_ready(&self) -> bool {
        // Until it listens, a connection is refused; that is an answer too, and not a failure of
        // the test.
        if TcpStream::connect(self.address()).is_err() {
            return false;
        }
        let mut connection = RawConnection::open(self.address());
        let (shop, bearer) = (self.web_shop(), self.bearer());
        let question = format!(
            "GET /erp/rest/model/web.shop/{shop}?f=name HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {bearer}\r\n\
             Connection: close\r\n\r\n"
        );
        connection.send(question.as_bytes());
        connection.response().status == Some(200)
    }

    fn log(&self) -> PathBuf {
        self.home.path().join("log")
    }

    fn said(&self) -> String {
        fs::read_to_string(self.log()).unwrap_or_else(|error| error.to_string())
    }
}

impl Drop for Tryton {
    fn drop(&mut self) {
        if let Some(mut server) = self.server.take() {
            // Both fail only where it has ended and was reaped already, which is what is wanted.
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// The lock of Tryton's database, held. It comes free with this value.
pub struct Lock {
    _connection: SqliteConnection,
}

/// Where the script keeps what it has set up: beside the directory that Cargo gives the tests.
fn pristine() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("tryton")
}
