//! Compiles every schema in `schema/` without a system protoc, and generates the operator API's table of calls.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use prost::Message;
use protox::prost_reflect::{DescriptorPool, Kind, ReflectMessage as _, Value};

/// The schemas that define the `call` option, which only this build script reads.
const CALL_OPTION_PROTO_FILES: [&str; 2] = ["call.proto", "google/protobuf/descriptor.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=schema");
    let mut schemas = Vec::new();
    for entry in std::fs::read_dir("schema")? {
        schemas.push(entry?.path());
    }
    schemas.retain(|path| path.extension().is_some_and(|it| it == "proto"));
    // Directory order is unspecified, so sort for reproducible builds.
    schemas.sort();

    let mut compiler = protox::Compiler::new(["schema"])?;
    compiler.include_source_info(true).open_files(&schemas)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    generate_api_call_tables(&compiler.descriptor_pool(), &out)?;

    let mut operator = compiler.include_imports(true).file_descriptor_set();
    let is_needed = |name: &str| !CALL_OPTION_PROTO_FILES.contains(&name);
    operator.file.retain(|file| is_needed(file.name()));
    for file in &mut operator.file {
        file.dependency.retain(|name| is_needed(name));
    }
    std::fs::write(out.join("descriptors.bin"), operator.encode_to_vec())?;

    let mut raft = operator.clone();
    raft.file.retain(|file| file.package() == "tandem.raft");
    operator.file.retain(|file| file.package() == "tandem.ops");
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(raft)?;
    tonic_prost_build::configure()
        .build_server(false)
        .btree_map(".")
        // The replies are also what `--json` prints.
        .type_attribute(".", "#[derive(serde::Serialize, serde::Deserialize)]")
        .compile_fds(operator)?;
    Ok(())
}

/// Generates the tables of API calls and reply types that `src/call.rs` and `src/stamp.rs` include.
fn generate_api_call_tables(pool: &DescriptorPool, out: &Path) -> Result<(), Box<dyn Error>> {
    let extension = pool.get_extension_by_name("tandem.ops.call");
    let extension = extension.ok_or("call.proto does not define the call option")?;
    let (mut code, mut requests, mut replies) = (String::new(), String::new(), BTreeSet::new());
    let services = pool
        .services()
        .filter(|it| it.package_name() == "tandem.ops");
    for service in services {
        for method in service.methods() {
            let (name, request, reply) = (method.name(), method.input(), method.output());
            let options = method.options();
            let spec = options.get_extension(&extension);
            let spec = spec
                .as_message()
                .filter(|_| options.has_extension(&extension));
            let spec = spec.ok_or_else(|| format!("rpc {name} needs `option (call)`"))?;
            let mut fields = format!(
                "name: {name:?}, service: {:?}, path: \"/{}/{name}\"",
                service.name(),
                service.full_name()
            );
            for field in spec.descriptor().fields() {
                let value = rust_literal(&spec.get_field(&field), &field.kind());
                let value = match (field.supports_presence(), spec.has_field(&field)) {
                    (false, _) => value,
                    (true, true) => format!("Some({value})"),
                    (true, false) => "None".to_owned(),
                };
                write!(fields, ", {}: {value}", field.name())?;
            }
            writeln!(
                code,
                "impl Call for crate::ops::{} {{ type Reply = crate::ops::{}; \
                 const SPEC: &'static CallSpec = &CallSpec {{ {fields} }}; }}",
                request.name(),
                reply.name()
            )?;
            write!(requests, "{} ", request.name())?;
            replies.insert(reply.name().to_owned());
        }
    }
    writeln!(
        code,
        "/// Invokes the macro `$callback` with the names of all request types.\n#[macro_export]\n\
         macro_rules! with_calls {{ ($callback:ident) => {{ $callback! {{ {requests} }} }}; }}"
    )?;
    std::fs::write(out.join("calls.rs"), code)?;
    let replies = replies.into_iter().collect::<Vec<_>>().join(", ");
    std::fs::write(out.join("replies.rs"), format!("stamped!({replies});"))?;
    Ok(())
}

fn rust_literal(value: &Value, kind: &Kind) -> String {
    if let Some(items) = value.as_list() {
        let items: Vec<_> = items.iter().map(|item| rust_literal(item, kind)).collect();
        return format!("&[{}]", items.join(", "));
    }
    let variant = kind.as_enum().zip(value.as_enum_number());
    let variant = variant.and_then(|(list, number)| Some((list, list.get_value(number)?)));
    if let Some((list, variant)) = variant {
        let words = variant
            .name()
            .split('_')
            .filter_map(|it| it.split_at_checked(1));
        let words = words.map(|(first, rest)| first.to_owned() + &rest.to_lowercase());
        return format!("{}::{}", list.name(), words.collect::<String>());
    }
    // The protobuf text format writes strings, numbers and booleans as Rust does.
    value.to_string()
}
