//! The faults behind Odoo that are not about the record. An import tells only their words; those of PostgreSQL are in its language.

/// For each fault, a part of its words in English, German, French, Spanish and Italian.
const FAULTS: [&[&str]; 9] = [
    // Two requests met.
    &["serialize access", "serialisieren", "sérialiser", "serializar", "serializzare", "deadlock"],
    // The disk is full. In every language the words name a file of the database.
    &["could not extend file", "no space left", "\"base/", "»base/", "« base/", "«base/"],
    &[
        "read-only transaction",
        "read-only-transaktion",
        "transaction en lecture seule",
        "de sólo lectura",
        "transazione a sola lettura",
    ],
    // A statement, or its wait for a lock, took too long.
    &[
        "canceling statement",
        "storniere anfrage",
        "annulation de la requête",
        "cancelando la sentencia",
        "annullamento dell'istruzione",
    ],
    &["could not obtain lock", "konnte sperre", "pas pu obtenir un verrou", "bloquear un candado", "lock di riga"],
    &[
        "out of memory",
        "out of shared memory",
        "speicher aufgebraucht",
        "memory aufgebraucht",
        "mémoire épuisée",
        "partagée épuisée",
        "memoria agotada",
        "compartida agotada",
        "memoria esaurita",
        "condivisa esaurita",
    ],
    // The numbers of transactions have run out, until a vacuum.
    &["wraparound", "transaktionsnummernüberlauf", "n'accepte plus de requêtes", "reciclaje de transacciones"],
    // New code runs before the upgrade of its module has made a column. The statement follows on the next line.
    &["does not exist\n", "existiert nicht\n", "n'existe pas\n", "no existe la columna", "non esiste\n"],
    // An add-on does not reach a service. These are the ends of Python's classes. Any other error of an add-on is a crash.
    &["connectionerror'>", "connectionrefusederror'>", "connectionreseterror'>", "timeouterror'>", "timeout'>"],
];

/// Odoo's own code fails: an error of Python's, or a new required column that the running code does not fill yet. Odoo 19 translates
/// neither.
const CRASHES: [&str; 2] = ["<class '", "Missing required value for the field"];

/// Whether these are the words of a crash. A deploy ends most of them, but one may also come for some orders only and for ever.
pub(super) fn is_crash(words: &str) -> bool {
    CRASHES.iter().any(|part| words.contains(part)) && !is_passing(words)
}

/// Whether these are the words of a fault that passes by itself.
pub(super) fn is_passing(words: &str) -> bool {
    let words = words.to_lowercase();
    FAULTS.into_iter().flatten().any(|part| words.contains(part))
}
