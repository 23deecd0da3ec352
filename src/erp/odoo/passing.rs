//! The faults of Odoo and its PostgreSQL that are not about the record. An import tells only their words, in the language of that server.

/// For each fault, a part of its words in English, German, French, Spanish and Italian.
const FAULTS: [&[&str]; 8] = [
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
    // New code runs before the upgrade of its module has made a column or a table.
    &["\" does not exist", "« existiert nicht", "» n'existe pas", "no existe la columna", "\" non esiste"],
];

/// Python's errors that are about what we sent. Any other is about Odoo, its add-ons, its machine or its database.
pub(super) const OF_THE_RECORD: [&str; 3] = ["ValueError", "TypeError", "KeyError"];

/// Whether these are the words of such a fault. An import names the class of an error that Odoo did not expect.
pub(super) fn is_passing(words: &str) -> bool {
    let class = words.split_once(": <class '").and_then(|(_, rest)| rest.split_once("'>: "));
    let words = words.to_lowercase();
    class.is_some_and(|(class, _)| !OF_THE_RECORD.contains(&class))
        || FAULTS.into_iter().flatten().any(|part| words.contains(part))
}
