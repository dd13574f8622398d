//! The rules as data: the scripts for `nft` run in an interpreter, and packets must go where a
//! model of Kubernetes sends them.
//!
//! `TRIREME_SEEDS` sets the number of random clusters.

mod cases;
mod kernel;
mod model;
mod world;

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use kernel::{Fate, Kernel, Packet};
use world::{World, is_local};

const TRANSACTIONS: usize = 15;
/// No group has more: six pods with two ports.
const ENDPOINTS_MAX: u32 = 12;

/// What becomes of a new client's packet, by each random number.
fn fates(kernel: &mut Kernel, packet: Packet) -> BTreeSet<Fate> {
    let route = |random| {
        let fate = kernel.route(packet, is_local, random);
        kernel.forget_affinity();
        fate
    };
    (0..ENDPOINTS_MAX).map(route).collect()
}

#[test]
fn packets_go_where_kubernetes_says() {
    let mut balanced = BTreeSet::new();
    for seed in 0..std::env::var("TRIREME_SEEDS").map_or(100, |count| count.parse().unwrap()) {
        let (mut world, mut kernel, mut restarted) =
            (World::new(seed), Kernel::default(), Kernel::default());
        let mut dataplane = world.dataplane();
        kernel.run(&dataplane.reload());
        for step in 0..TRANSACTIONS {
            (0..4).for_each(|_| world.change(&mut dataplane));
            kernel.run(&dataplane.increment());
            for packet in [(); 20].map(|()| world.packet()) {
                let expected = model::fates(&world, packet);
                assert_eq!(
                    fates(&mut kernel, packet),
                    expected,
                    "seed {seed}, step {step}: {packet:?} in {:?}",
                    world.objects
                );
                balanced.extend(
                    (expected.len() > 1).then_some((packet.protocol, packet.source.is_ipv6())),
                );
            }
        }
        restarted.run(&world.dataplane().reload());
        assert_eq!(
            kernel.sizes(),
            restarted.sizes(),
            "seed {seed}: increments have left something behind"
        );
    }
    assert_eq!(balanced.len(), 6, "only {balanced:?} met several endpoints");
}

#[test]
fn the_real_kernel_takes_every_transaction() {
    if !Command::new("unshare")
        .args(["--net", "nft", "list", "tables"])
        .output()
        .is_ok_and(|it| it.status.success())
    {
        return tests_skip::skip("needs nft, and root for a network namespace");
    }
    let each = r#"while read -rd '' script; do echo "$script" | nft -f - || exit; done"#;
    let mut shell = Command::new("unshare")
        .args(["--net", "bash", "-c", each])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut scripts = Vec::new();
    for mut world in (0..5).map(World::new) {
        let mut dataplane = world.dataplane();
        scripts.push(dataplane.reload());
        for _ in 0..TRANSACTIONS {
            (0..4).for_each(|_| world.change(&mut dataplane));
            scripts.push(dataplane.increment());
        }
    }
    let written = write!(shell.stdin.take().unwrap(), "{}\0", scripts.join("\0"));
    assert!(shell.wait().unwrap().success() && written.is_ok());
}
