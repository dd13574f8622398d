//! The gRPC examples in Python and Go: generated from the protos and run, where the tools are installed.

#![allow(missing_docs)]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use tests_e2e::{Cluster, go};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("tests/e2e lies two folders down").to_owned()
}

fn works(program: &str, args: &[&str]) -> bool {
    Command::new(program).args(args).output().is_ok_and(|output| output.status.success())
}

fn run(folder: &Path, program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).current_dir(folder).output()?;
    if !output.status.success() {
        bail!("{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Gives an example of `Objects` lines to write and to see again, all but the first just after the leader's death.
fn run_while_leaders_die(cluster: &Cluster, folder: &Path, program: &str, args: &[&str]) -> Result<()> {
    let mut command = Command::new(program);
    command.args(args).arg(cluster.front().to_string()).arg(cluster.dir()).current_dir(folder);
    let mut example = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut printed = BufReader::new(example.stdout.take().context("a pipe")?).lines();
    let mut exchange = |line: u32| -> Result<()> {
        writeln!(example.stdin.as_mut().context("a pipe")?, "{line}")?;
        assert_eq!(printed.next().transpose()?, Some(format!("saw {line}")));
        Ok(())
    };
    exchange(0)?;
    for line in 1..=3 {
        let leader = format!("m{}", tokio::runtime::Runtime::new()?.block_on(cluster.leader())? + 1);
        cluster.kill(&leader)?;
        exchange(line)?;
        cluster.start(&leader)?;
    }
    assert!(example.wait()?.success());
    Ok(())
}

/// A Python with gRPC and its compiler: `TRIREME_PYTHON`, or python3.
fn python() -> Option<String> {
    let python = std::env::var("TRIREME_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has_it = works(&python, &["-c", "import grpc, grpc_tools.protoc"]);
    if !has_it {
        tests_skip::skip(format_args!("{python} has no grpcio and grpcio-tools (pip install grpcio grpcio-tools)"));
    }
    has_it.then_some(python)
}

#[test]
fn python_example_reads_and_watches() -> Result<()> {
    let Some(python) = python() else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    let protos = format!("-I{}", root().join("api/proto/proto").display());
    let compile = [
        "-m",
        "grpc_tools.protoc",
        &protos,
        "--python_out=.",
        "--grpc_python_out=.",
        "trireme/v1/store.proto",
        "trireme/v1/objects.proto",
    ];
    run(folder.path(), &python, &compile)?;
    let cluster = Cluster::up(3, 0)?;
    let example = root().join("docs/examples/clients/grpc-python/client.py").display().to_string();
    let printed =
        run(folder.path(), &python, &[&example, &cluster.api(0).to_string(), &cluster.dir().display().to_string()])?;
    assert_eq!(printed, "read hello\nsaw world\n");
    run_while_leaders_die(&cluster, folder.path(), &python, &[&example.replace("client.py", "objects.py")])
}

/// The compiler of protos: protoc, or the one that comes with Python's gRPC.
fn protoc() -> Option<Vec<String>> {
    if works("protoc", &["--version"]) {
        return Some(vec!["protoc".to_owned()]);
    }
    python().map(|python| vec![python, "-m".to_owned(), "grpc_tools.protoc".to_owned()])
}

#[test]
fn go_example_reads_and_watches() -> Result<()> {
    if tests_skip::lacks(&["go", "protoc-gen-go", "protoc-gen-go-grpc"]) {
        return Ok(());
    }
    let Some(protoc) = protoc() else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    fs::create_dir(folder.path().join("objects"))?;
    for name in ["main.go", "objects/main.go", "go.mod", "go.sum"] {
        fs::copy(root().join("docs/examples/clients/grpc-go").join(name), folder.path().join(name))?;
    }
    let protos = format!("-I{}", root().join("api/proto/proto").display());
    let mut args: Vec<&str> = protoc[1..].iter().map(String::as_str).collect();
    args.extend([&protos[..], "--go_out=.", "--go-grpc_out=.", "trireme/v1/store.proto", "trireme/v1/objects.proto"]);
    for kind in ["--go_opt", "--go-grpc_opt"] {
        let options = ["Mtrireme/v1/store.proto=example/v1", "Mtrireme/v1/objects.proto=example/v1", "module=example"];
        args.extend(options.map(|option| &*format!("{kind}={option}").leak()));
    }
    run(folder.path(), &protoc[0], &args)?;
    let [store, objects] = ["store-example", "objects-example"].map(|name| folder.path().join(name));
    if !(go::build(folder.path(), ".", &store) && go::build(folder.path(), "./objects", &objects)) {
        return Ok(());
    }
    let [store, objects] = [store, objects].map(|path| path.display().to_string());
    let cluster = Cluster::up(3, 0)?;
    let printed = run(folder.path(), &store, &[&cluster.api(0).to_string(), &cluster.dir().display().to_string()])?;
    assert_eq!(printed, "read hello\nsaw world\n");
    run_while_leaders_die(&cluster, folder.path(), &objects, &[])
}
