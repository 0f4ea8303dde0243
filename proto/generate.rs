//! Generates the Rust code of `peer.proto`, which is committed, so that a build of raftcached
//! compiles no generator.
//!
//! After a change of `peer.proto`: `UPDATE=1 cargo test -p proto`.

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::path::Path;
    use std::{env, fs};

    use prost_build::{Config, Service, ServiceGenerator};

    /// Fails if the committed code is not what `peer.proto` gives; `UPDATE=1` writes it anew.
    #[test]
    fn the_committed_code_is_up_to_date() {
        let proto = Path::new(env!("CARGO_MANIFEST_DIR"));
        let committed = proto.join("../crates/transport/src/pb.rs");
        let out = tempfile::tempdir().unwrap();
        let descriptors = protox::compile([proto.join("peer.proto")], [proto]).unwrap();
        Config::new()
            .bytes(["."])
            .service_generator(Box::new(Calls))
            .out_dir(out.path())
            .compile_fds(descriptors)
            .unwrap();
        let generated = fs::read_to_string(out.path().join("raftcached.peer.v1.rs")).unwrap();
        let generated = format!("{HEAD}{generated}");
        if env::var_os("UPDATE").is_some() {
            fs::write(&committed, &generated).unwrap();
        }
        let is_up_to_date = fs::read_to_string(&committed).unwrap() == generated;
        assert!(is_up_to_date, "peer.proto has changed: UPDATE=1 cargo test -p proto");
    }

    /// Writes one constant for each call.
    struct Calls;

    impl ServiceGenerator for Calls {
        fn generate(&mut self, service: Service, code: &mut String) {
            let Service { package, proto_name: name, .. } = &service;
            for method in &service.methods {
                method.comments.append_with_indent(0, code);
                writeln!(
                    code,
                    "pub const {}: Call<{}, {}> = Call::new(\"/{package}.{name}/{}\");",
                    method.name.to_uppercase(),
                    method.input_type,
                    method.output_type,
                    method.proto_name,
                )
                .unwrap();
            }
        }
    }

    const HEAD: &str = r#"//! The messages and calls of `proto/peer.proto`.
#![allow(clippy::all, clippy::restriction, missing_docs, reason = "generated")]
#![allow(unnameable_types, unreachable_pub, reason = "generated")]
use crate::peer::call::Call;
"#;
}
