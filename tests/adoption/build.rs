//! Follows docs/adopting.md: runs its `cp` commands, and saves its Rust code beside the copies.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

const GUIDE: &str = "../../docs/adopting.md";
const EXAMPLE: &str = "../../examples/minimal";

#[expect(
    clippy::disallowed_methods,
    reason = "this is a setting of the build, not of the service"
)]
fn main() {
    for input in [
        GUIDE,
        &format!("{EXAMPLE}/src"),
        &format!("{EXAMPLE}/migrations"),
    ] {
        println!("cargo::rerun-if-changed={input}");
    }
    let output = env::var_os("OUT_DIR").expect("Cargo sets it");
    let guide = fs::read_to_string(GUIDE).expect("the guide exists");
    let (first_part, _) = guide
        .split_once("## Deliver to another system")
        .expect("the guide has two parts");

    follow(first_part, &Path::new(&output).join("without_outbox"));
    follow(&guide, &Path::new(&output).join("with_outbox"));
}

fn follow(steps: &str, folder: &Path) {
    if folder.exists() {
        fs::remove_dir_all(folder).expect("the folder is ours");
    }
    for name in ["src", "migrations"] {
        fs::create_dir_all(folder.join(name)).expect("the folder is ours");
    }

    let example = fs::canonicalize(EXAMPLE).expect("the example exists");
    for command in steps.lines().filter(|line| line.starts_with("cp ")) {
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).env("EXAMPLE", &example);
        let status = shell.current_dir(folder).status().expect("a shell starts");
        assert!(status.success(), "{command}");
    }

    let blocks = steps.split("```rust\n").skip(1);
    let code: String = blocks.filter_map(|rest| rest.split("```").next()).collect();
    fs::write(folder.join("src/guide.rs"), code).expect("the folder is ours");
}
