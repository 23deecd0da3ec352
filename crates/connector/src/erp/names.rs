//! The ERP's records that options refer to. People know a record by its code or its name, whereas a
//! connection stores its id, which outlasts a renaming.

/// A kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// A journal, as in `--journal`.
    Journal,
    /// An active sales tax, as in `--tax`.
    Tax,
    /// An account, as in `--accept-revenue-account`.
    Account,
}

impl RecordKind {
    /// What operators call it.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            RecordKind::Journal => "journal",
            RecordKind::Tax => "active sales tax",
            RecordKind::Account => "account",
        }
    }
}

/// A journal, a tax or an account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRecord {
    /// Its id in the ERP.
    pub id: i64,
    /// Such as `BNK1` or `8400`. A tax has none.
    pub code: Option<String>,
    /// Its name in the API user's language.
    pub name: String,
    /// Whether it's of the type that the option is meant for, such as an income account.
    pub is_of_usual_type: bool,
}

impl NamedRecord {
    /// Whether this is its code, its name or its id. Case and spaces don't count.
    #[must_use]
    pub fn is_called(&self, typed: &str) -> bool {
        let plain = |text: &str| text.to_lowercase().replace(char::is_whitespace, "");
        self.labels().any(|label| plain(&label) == plain(typed))
    }

    /// What it can be called, the most convenient first.
    pub fn labels(&self) -> impl Iterator<Item = String> {
        let others = [self.name.clone(), self.id.to_string()];
        self.code.clone().into_iter().chain(others)
    }
}

/// The records that someone can have meant. The id of an income account may be the code of a bank
/// account, so the usual type wins.
#[must_use]
pub fn called<'a>(records: &'a [NamedRecord], typed: &str) -> Vec<&'a NamedRecord> {
    let mut found: Vec<&NamedRecord> = records.iter().filter(|one| one.is_called(typed)).collect();
    if found.iter().any(|one| one.is_of_usual_type) {
        found.retain(|one| one.is_of_usual_type);
    }
    found
}

/// The most convenient way to refer to a record, and to no other.
#[must_use]
pub fn label(records: &[NamedRecord], record: &NamedRecord) -> Option<String> {
    record
        .labels()
        .find(|label| called(records, label) == [record])
}
