//! The database of one test, and direct SQL access to it.
//!
//! Rows are returned as JSON that looks the same on both databases: strings, numbers, and `\x…` for
//! bytes. Only the text of timestamps differs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{LazyLock, Mutex, PoisonError};

use diesel::connection::SimpleConnection;
use diesel::deserialize::{self, FromSql, QueryableByName};
use diesel::dsl::sql;
use diesel::expression::SqlLiteral;
use diesel::query_dsl::LoadQuery;
use diesel::row::{Field, NamedRow, Row};
use diesel::sql_types::{BigInt, Binary, Double, Nullable, Text};
use diesel::sqlite::{Sqlite, SqliteType};
use diesel::{Connection, PgConnection, QueryResult, RunQueryDsl, SqliteConnection, sql_query};
use serde_json::{Map, Value};
use server::app::migrate;
use tempfile::TempDir;

use super::citus::{self, Citus};
use super::cluster::Cluster;
use super::settings::config;

/// A migrated SQLite file. Copying it is much faster than running the migrations for every test.
static SQLITE_TEMPLATE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let database = Database::sqlite();
    migrate(&config(database.url(), &[]).database)
        .expect("the migrations apply to an empty database");
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)");
    fs::read(sqlite_path(database.url())).expect("the migrations created the file")
});

/// Converts the rows of the PostgreSQL relation `row`, which has to follow.
const AS_JSON: &str = "SELECT to_jsonb(row)::text AS json FROM";

/// The two supported databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// A file in a temporary directory.
    Sqlite,
    /// A database on the shared test server.
    Postgres,
}

/// A test's own database, removed when dropped.
pub struct Database {
    url: String,
    place: Place,
    /// The test's connection to PostgreSQL, opened on first use.
    observer: Mutex<Option<PgConnection>>,
}

/// What to remove on drop. `None` if the database belongs to someone else.
enum Place {
    Sqlite { _directory: Option<TempDir> },
    Postgres { name: Option<String> },
}

impl Database {
    /// A migrated database without rows.
    pub fn migrated(dialect: Dialect) -> Self {
        match dialect {
            Dialect::Sqlite => {
                let database = Self::sqlite();
                // Readable only by its owner, like a file that the service creates.
                let file = File::options()
                    .write(true)
                    .create_new(true)
                    .mode(0o600)
                    .open(sqlite_path(database.url()));
                file.and_then(|mut file| file.write_all(&SQLITE_TEMPLATE))
                    .expect("the directory is writable");
                database
            }
            Dialect::Postgres if citus::is_enabled() => {
                Self::postgres(Citus::shared().migrated_database())
            }
            Dialect::Postgres => Self::postgres(Cluster::shared().clone_template()),
        }
    }

    /// A database without tables.
    pub fn empty(dialect: Dialect) -> Self {
        match dialect {
            Dialect::Sqlite => Self::sqlite(),
            Dialect::Postgres if citus::is_enabled() => {
                Self::postgres(Citus::shared().empty_database())
            }
            Dialect::Postgres => Self::postgres(Cluster::shared().empty_database()),
        }
    }

    /// An empty PostgreSQL database with this encoding.
    pub fn encoded(encoding: &str) -> Self {
        Self::postgres(Cluster::shared().create(&format!(
            "TEMPLATE template0 ENCODING '{encoding}' LOCALE 'C'"
        )))
    }

    fn sqlite() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("orders-sqlite-")
            .tempdir()
            .expect("a directory for the database");
        Self {
            url: format!("sqlite://{}", directory.path().join("orders.db").display()),
            place: Place::Sqlite {
                _directory: Some(directory),
            },
            observer: Mutex::default(),
        }
    }

    fn postgres(name: String) -> Self {
        Self {
            url: Cluster::shared().url(&name),
            place: Place::Postgres { name: Some(name) },
            observer: Mutex::default(),
        }
    }

    /// Accesses an existing database, which is not removed on drop.
    pub fn guest(url: &str) -> Self {
        let place = if url.starts_with("sqlite://") {
            Place::Sqlite { _directory: None }
        } else {
            Place::Postgres { name: None }
        };
        Self {
            url: url.to_owned(),
            place,
            observer: Mutex::default(),
        }
    }

    /// SQLite or PostgreSQL.
    pub fn dialect(&self) -> Dialect {
        match self.place {
            Place::Sqlite { .. } => Dialect::Sqlite,
            Place::Postgres { .. } => Dialect::Postgres,
        }
    }

    /// The value for `DATABASE_URL`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Counts rows. `table` may include a `WHERE` clause.
    pub fn count(&self, table: &str) -> i64 {
        let rows = self.rows(&format!("SELECT count(*) AS found FROM {table}"));
        rows[0]["found"].as_i64().expect("count(*) is an integer")
    }

    /// The rows of a query, as JSON objects.
    pub fn rows(&self, query: &str) -> Vec<Value> {
        let rows = match &self.place {
            Place::Sqlite { .. } => sqlite_rows(&mut open_sqlite(&self.url), query),
            Place::Postgres { .. } => self
                .on_postgres(|connection| {
                    // A Citus worker would lose the names of the columns.
                    let rows = if citus::is_enabled() {
                        format!("WITH row AS MATERIALIZED ({query}) {AS_JSON} row")
                    } else {
                        format!("{AS_JSON} ({query}) AS row")
                    };
                    sql_query(rows).load(connection)
                })
                .map(|rows| {
                    rows.into_iter()
                        .map(|PostgresRow { json }| parse(&json))
                        .collect()
                }),
        };
        rows.unwrap_or_else(|error| panic!("{query}: {error}"))
    }

    /// SQLite's plan for a statement, a line for each step. All its parameters are null.
    pub fn sqlite_plan(&self, statement: &str) -> Vec<String> {
        let numbered = (1..u16::MAX)
            .take_while(|n| statement.contains(&format!("${n}")))
            .count();
        let mut query = sql_query(format!("EXPLAIN QUERY PLAN {statement}")).into_boxed();
        for _ in 0..numbered + statement.matches('?').count() {
            query = query.bind::<Nullable<Text>, _>(None::<String>);
        }

        let rows: Vec<SqliteRow> = query
            .load(&mut open_sqlite(&self.url))
            .unwrap_or_else(|error| panic!("{statement}: {error}"));
        rows.iter()
            .map(|SqliteRow(row)| row["detail"].as_str().expect("a plan is text").to_owned())
            .collect()
    }

    /// Every row of every table, to assert that a request changed nothing. Omits `last_used_at` of
    /// API keys, which the service updates in the background.
    pub fn everything(&self) -> BTreeMap<String, Vec<String>> {
        // The database formats the rows, which is many times faster than a debug build.
        match self.dialect() {
            Dialect::Sqlite => dump(&mut open_sqlite(&self.url), SQLITE_TABLES),
            Dialect::Postgres => self.on_postgres(|connection| dump(connection, POSTGRES_TABLES)),
        }
    }

    /// Runs statements directly, to prepare or break something.
    pub fn execute(&self, statements: &str) {
        let done = match &self.place {
            Place::Sqlite { .. } => open_sqlite(&self.url).batch_execute(statements),
            Place::Postgres { .. } => {
                self.on_postgres(|connection| connection.batch_execute(statements))
            }
        };
        done.unwrap_or_else(|error| panic!("{statements}: {error}"));
    }

    /// Reuses one connection, because connecting costs more than most queries.
    fn on_postgres<T>(&self, query: impl FnOnce(&mut PgConnection) -> T) -> T {
        let mut observer = self.observer.lock().unwrap_or_else(PoisonError::into_inner);
        query(observer.get_or_insert_with(|| {
            PgConnection::establish(&self.url).expect("the database of the test takes connections")
        }))
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if let Place::Postgres { name: Some(name) } = &self.place {
            let dropped = if citus::is_enabled() {
                Citus::shared().drop_database(name)
            } else {
                Cluster::shared().drop_database(name)
            };

            // A second panic would abort the test run and hide the first.
            assert!(
                dropped.is_ok() || std::thread::panicking(),
                "{name}: {dropped:?}"
            );
        }
    }
}

/// Each table, with the expression that formats one of its rows.
const SQLITE_TABLES: &str = "\
    SELECT tables.name, group_concat(format('quote(\"%w\")', columns.name), ' || '', '' || ') \
    FROM sqlite_master AS tables, pragma_table_info(tables.name) AS columns \
    WHERE tables.type = 'table' AND tables.name NOT LIKE 'sqlite_%' AND columns.name <> 'last_used_at' \
    GROUP BY tables.name";
const POSTGRES_TABLES: &str = "\
    SELECT tablename::text, format('(to_jsonb(%I.*) - ''last_used_at'')::text', tablename) \
    FROM pg_tables WHERE schemaname = 'public'";

fn dump<C>(connection: &mut C, tables: &str) -> BTreeMap<String, Vec<String>>
where
    SqlLiteral<(Text, Text)>: LoadQuery<'static, C, (String, String)>,
    SqlLiteral<Text>: LoadQuery<'static, C, String>,
{
    let tables: Vec<(String, String)> = sql::<(Text, Text)>(tables)
        .load(connection)
        .expect("the catalogue is readable");
    let mut contents = BTreeMap::new();
    for (table, row) in tables {
        let rows = sql::<Text>(&format!("SELECT {row} FROM {table} ORDER BY 1")).load(connection);
        let rows = rows.unwrap_or_else(|error| panic!("{table}: {error}"));
        contents.insert(table, rows);
    }
    contents
}

/// The rows of a query on any SQLite file, as JSON objects.
pub fn sqlite_rows(connection: &mut SqliteConnection, query: &str) -> QueryResult<Vec<Value>> {
    let rows = sql_query(query).load(connection)?;
    Ok(rows
        .into_iter()
        .map(|SqliteRow(row)| Value::Object(row))
        .collect())
}

fn sqlite_path(url: &str) -> &str {
    url.trim_start_matches("sqlite://")
}

fn open_sqlite(url: &str) -> SqliteConnection {
    let mut connection =
        SqliteConnection::establish(sqlite_path(url)).expect("the file of the test opens");
    connection
        .batch_execute("PRAGMA busy_timeout = 10000")
        .expect("SQLite knows this setting");
    connection
}

fn parse(json: &str) -> Value {
    serde_json::from_str(json).expect("PostgreSQL writes JSON")
}

/// A row that PostgreSQL has converted to JSON.
#[derive(QueryableByName)]
struct PostgresRow {
    #[diesel(sql_type = Text)]
    json: String,
}

/// A SQLite row, converted by the types of its values.
struct SqliteRow(Map<String, Value>);

impl QueryableByName<Sqlite> for SqliteRow {
    fn build<'a>(row: &impl NamedRow<'a, Sqlite>) -> deserialize::Result<Self> {
        let mut fields = Map::new();
        for index in 0..row.field_count() {
            let field = Row::get(row, index).ok_or("a column is missing")?;
            let name = field.field_name().ok_or("a column has no name")?.to_owned();
            fields.insert(name, sqlite_value(&field)?);
        }
        Ok(Self(fields))
    }
}

fn sqlite_value<'a>(field: &impl Field<'a, Sqlite>) -> deserialize::Result<Value> {
    let Some(value) = field.value() else {
        return Ok(Value::Null);
    };
    Ok(match value.value_type() {
        None => Value::Null,
        Some(SqliteType::Long | SqliteType::Integer | SqliteType::SmallInt) => {
            <i64 as FromSql<BigInt, Sqlite>>::from_sql(value)?.into()
        }
        Some(SqliteType::Double | SqliteType::Float) => {
            <f64 as FromSql<Double, Sqlite>>::from_sql(value)?.into()
        }
        Some(SqliteType::Binary) => {
            let bytes = <Vec<u8> as FromSql<Binary, Sqlite>>::from_sql(value)?;
            format!("\\x{}", hex::encode(bytes)).into()
        }
        Some(_) => <String as FromSql<Text, Sqlite>>::from_sql(value)?.into(),
    })
}
