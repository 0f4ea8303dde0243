//! Sets `cfg(canary)` if `RAFTCACHED_CANARIES` is set. A Cargo feature could end up in a program
//! for users, because Cargo unifies features.

fn main() {
    println!("cargo:rerun-if-env-changed=RAFTCACHED_CANARIES");
    println!("cargo:rustc-check-cfg=cfg(canary)");
    if std::env::var_os("RAFTCACHED_CANARIES").is_some() {
        println!("cargo:rustc-cfg=canary");
    }
}
