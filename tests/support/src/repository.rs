//! The files of the repository. Cargo runs a test in the folder of the package that declares it, so
//! a relative path does not find them.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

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

/// What `cargo metadata` says about the packages of the workspace.
pub fn workspace() -> Value {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output = Command::new(env!("CARGO"))
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("Cargo runs");
    serde_json::from_slice(&output.stdout).expect("Cargo prints JSON")
}
