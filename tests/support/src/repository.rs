//! The files of the repository. Cargo runs a test in the folder of the package that declares it, so
//! a relative path does not find them.

use std::path::{Path, PathBuf};

/// The root of the repository.
#[must_use]
pub fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package
        .ancestors()
        .nth(2)
        .expect("this package is tests/support")
}

/// The absolute path of a file or folder, such as `docs/schema.sql`.
pub fn path(relative: impl AsRef<Path>) -> PathBuf {
    root().join(relative)
}
