//! The gRPC client libraries and examples in Python and Go: generated from the protos and run,
//! where the tools are installed.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tests_e2e::{Cluster, go};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("tests/e2e lies two directories down")
        .to_owned()
}

fn works(program: &str, args: &[&str]) -> bool {
    Command::new(program).args(args).output().is_ok_and(|output| output.status.success())
}

fn run(directory: &Path, program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).current_dir(directory).output()?;
    if !output.status.success() {
        bail!("{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Gives an example of `Objects` lines to write and to see again, all but the first just after the
/// leader's death.
fn run_while_leaders_die(
    cluster: &Cluster,
    directory: &Path,
    program: &str,
    args: &[&str],
) -> Result<()> {
    let mut command = Command::new(program);
    command.args(args).arg(cluster.front().to_string()).arg(cluster.dir()).current_dir(directory);
    let mut example = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut printed = BufReader::new(example.stdout.take().context("a pipe")?).lines();
    let mut exchange = |line: u32| -> Result<()> {
        writeln!(example.stdin.as_mut().context("a pipe")?, "{line}")?;
        assert_eq!(printed.next().transpose()?, Some(format!("saw {line}")));
        Ok(())
    };
    exchange(0)?;
    for line in 1..=3 {
        let leader =
            format!("m{}", tokio::runtime::Runtime::new()?.block_on(cluster.leader())? + 1);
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
        tests_skip::skip(format_args!(
            "{python} has no grpcio and grpcio-tools (pip install grpcio grpcio-tools)"
        ));
    }
    has_it.then_some(python)
}

#[test]
fn python_example_reads_and_watches() -> Result<()> {
    let Some(python) = python() else { return Ok(()) };
    let directory = tempfile::tempdir()?;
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
    run(directory.path(), &python, &compile)?;
    let cluster = Cluster::up(3, 0)?;
    let example = root().join("docs/examples/clients/grpc-python/client.py").display().to_string();
    let printed = run(
        directory.path(),
        &python,
        &[&example, &cluster.api(0).to_string(), &cluster.dir().display().to_string()],
    )?;
    assert_eq!(printed, "read hello\nsaw world\n");
    run_while_leaders_die(
        &cluster,
        directory.path(),
        &python,
        &[&example.replace("client.py", "objects.py")],
    )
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
    let directory = tempfile::tempdir()?;
    fs::create_dir(directory.path().join("objects"))?;
    for name in ["main.go", "objects/main.go", "go.mod", "go.sum"] {
        fs::copy(
            root().join("docs/examples/clients/grpc-go").join(name),
            directory.path().join(name),
        )?;
    }
    let protos = format!("-I{}", root().join("api/proto/proto").display());
    let mut args: Vec<&str> = protoc[1..].iter().map(String::as_str).collect();
    args.extend([
        &protos[..],
        "--go_out=.",
        "--go-grpc_out=.",
        "trireme/v1/store.proto",
        "trireme/v1/objects.proto",
    ]);
    for kind in ["--go_opt", "--go-grpc_opt"] {
        let options = [
            "Mtrireme/v1/store.proto=example/v1",
            "Mtrireme/v1/objects.proto=example/v1",
            "module=example",
        ];
        args.extend(options.map(|option| &*format!("{kind}={option}").leak()));
    }
    run(directory.path(), &protoc[0], &args)?;
    let [store, objects] =
        ["store-example", "objects-example"].map(|name| directory.path().join(name));
    if !(go::build(directory.path(), ".", &store)
        && go::build(directory.path(), "./objects", &objects))
    {
        return Ok(());
    }
    let [store, objects] = [store, objects].map(|path| path.display().to_string());
    let cluster = Cluster::up(3, 0)?;
    let printed = run(
        directory.path(),
        &store,
        &[&cluster.api(0).to_string(), &cluster.dir().display().to_string()],
    )?;
    assert_eq!(printed, "read hello\nsaw world\n");
    run_while_leaders_die(&cluster, directory.path(), &objects, &[])
}

/// A copy of the client libraries and the protos, outside the checkout.
fn copy_clients() -> Result<tempfile::TempDir> {
    let directory = tempfile::tempdir()?;
    run(
        &root().join("api"),
        "cp",
        &["-r", "client", "proto", &directory.path().display().to_string()],
    )?;
    Ok(directory)
}

/// A program that finds the cluster in its environment.
fn client_of(cluster: &Cluster, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let masters: Vec<String> =
        (0..cluster.masters()).map(|index| cluster.api(index).to_string()).collect();
    let mut command = Command::new(program);
    command
        .env("KUBECONFIG", cluster.dir().join("kubeconfig"))
        .env("TRIREME_MASTERS", masters.join(","));
    command
}

/// Kills one master after the other for as long as a counter runs, which checks its own count.
fn count_while_masters_die(cluster: &Cluster, counter: &mut Command) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let mut counter = counter.arg("4").spawn()?;
    for name in ["m1", "m2", "m3"].iter().cycle().take(12) {
        if counter.try_wait()?.is_some() {
            break;
        }
        cluster.kill(name)?;
        runtime.block_on(cluster.leader())?;
        cluster.start(name)?;
    }
    assert!(counter.wait()?.success());
    Ok(())
}

/// Three masters that keep the history of objects, and so have agreed on their feature level.
fn settled_cluster() -> Result<Cluster> {
    let cluster = Cluster::up(3, 0)?;
    let settled = async {
        for index in 0..cluster.masters() {
            let client = cluster.client(index).await?;
            while !client.get("/trireme/v1/history?limit=1").await?.json()?["oldestRevision"]
                .is_string()
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        anyhow::Ok(())
    };
    tokio::runtime::Runtime::new()?
        .block_on(async { tokio::time::timeout(Duration::from_secs(60), settled).await })??;
    Ok(cluster)
}

#[test]
fn python_library_sees_the_promises_of_the_protos_kept() -> Result<()> {
    let Some(python) = python() else { return Ok(()) };
    let directory = copy_clients()?;
    run(
        directory.path(),
        &python,
        &["-m", "pip", "install", "--no-deps", "--target=installed", "client/python"],
    )?;
    let cluster = settled_cluster()?;
    let script = |path: &str| {
        let mut command = client_of(&cluster, &python);
        command.env("PYTHONPATH", directory.path().join("installed")).arg(root().join(path));
        command
    };
    assert!(script("tests/e2e/clients/test_grpc.py").status()?.success());
    assert!(script("tests/e2e/clients/test_aio.py").status()?.success());
    assert!(script("tests/e2e/clients/test_manual.py").status()?.success());
    let objects = script("api/client/python/examples/objects.py").output()?;
    let warnings = String::from_utf8(objects.stderr)?;
    assert_eq!(String::from_utf8(objects.stdout)?, "MODIFIED {'sky': 'blue'}\n", "{warnings}");
    assert!(warnings.contains(r#"UserWarning: unknown field "imutable""#), "{warnings}");
    count_while_masters_die(&cluster, &mut script("api/client/python/examples/counter.py"))
}

#[test]
fn go_library_has_the_current_protos_and_counts_exactly() -> Result<()> {
    let directory = copy_clients()?;
    let module = directory.path().join("client/go");
    if python().is_none() || !go::build(&module, "./examples/...", directory.path()) {
        return Ok(());
    }
    run(&module, "bash", &["generate.sh"])?;
    let committed = root().join("api/client/go/triremev1").display().to_string();
    run(&module, "diff", &["-r", "triremev1", &committed])
        .context("run api/client/go/generate.sh")?;
    let cluster = settled_cluster()?;
    let objects =
        client_of(&cluster, directory.path().join("objects")).stderr(Stdio::inherit()).output()?;
    assert_eq!(String::from_utf8(objects.stdout)?, "ADDED\nBOOKMARK\nDELETED\n");
    assert!(
        client_of(&cluster, "go")
            .args(["test", "-count=1", "-vet=off"])
            .current_dir(&module)
            .status()?
            .success()
    );
    count_while_masters_die(&cluster, &mut client_of(&cluster, directory.path().join("counter")))
}
