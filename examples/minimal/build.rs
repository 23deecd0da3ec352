//! Rebuilds the program when a migration is added, which `embed_migrations!` does not notice.

fn main() {
    println!("cargo::rerun-if-changed=migrations");
}
