//! What random clusters do not show.

use api_json::{Value, json};
use hickory_proto::op::Query;
use hickory_proto::rr::RecordType;
use trireme_rule_planner::dns::{self, Record, Zone};
use trireme_rule_planner::load_balancer::candidacies;
use trireme_rule_planner::{
    Attachment, Dataplane, HostPort, Name, Protocol, Resource, next_address,
};

use crate::fates;
use crate::kernel::{Fate, Kernel, Packet};
use crate::world::{is_local, new_dataplane};

fn serve(dataplane: &mut Dataplane, name: &str, mut spec: Value, addresses: &[&str]) {
    let metadata = json!({"namespace": "default", "name": name, "labels": {"kubernetes.io/service-name": name}});
    let endpoint =
        |ip: &&str| json!({"addresses": [ip], "hostname": ip.ends_with(".2").then_some("first")});
    spec["ports"] = json!([{"name": "http", "port": 80}]);
    dataplane.apply(Resource::Services, &json!({"metadata": metadata, "spec": spec}));
    let endpoints: Vec<_> = addresses.iter().map(endpoint).collect();
    let slice = json!({"metadata": metadata, "ports": [{"name": "http", "port": 8080}], "endpoints": endpoints});
    dataplane.apply(Resource::EndpointSlices, &slice);
}

fn from_pod(to: &str) -> Packet {
    Packet { source: [10, 0, 1, 5].into(), destination: to.parse().unwrap(), protocol: "tcp" }
}

fn destinations(fates: impl IntoIterator<Item = Fate>) -> Vec<String> {
    let shown = |fate| {
        if let Fate::Delivered { to, .. } = fate { to.to_string() } else { format!("{fate:?}") }
    };
    fates.into_iter().map(shown).collect()
}

fn programmed() -> (Dataplane, Kernel) {
    let (mut dataplane, mut kernel) = (new_dataplane(), Kernel::default());
    kernel.run(&dataplane.reload());
    (dataplane, kernel)
}

#[test]
fn one_endpoint_of_many_changes_its_own_elements() {
    let (mut dataplane, addresses) =
        (programmed().0, Vec::from_iter((0..=200).map(|host| format!("10.0.2.{host}"))));
    let mut elements_written = |addresses: &[String]| {
        let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
        serve(&mut dataplane, "web", json!({"clusterIPs": ["10.0.4.1"]}), &addresses);
        dataplane.increment().matches(" : ").count()
    };
    assert_eq!(elements_written(&addresses[..200]), 402);
    assert_eq!(elements_written(&addresses[..200]), 0);
    assert_eq!(elements_written(&addresses[1..]), 2, "an endpoint, and its slot");
    assert_eq!(
        elements_written(&addresses[2..]),
        2,
        "the slot that became free, and the group's size"
    );
}

#[test]
fn a_client_keeps_its_endpoint_while_that_exists() {
    let (mut dataplane, mut kernel) = programmed();
    let spec = json!({"clusterIPs": ["10.0.4.1"], "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}}});
    let steps: [&[&str]; 4] = [
        &["10.0.2.3"],
        &["10.0.2.3", "10.0.2.2", "10.0.2.4"],
        &["10.0.2.4"],
        &["10.0.2.4", "10.0.2.3"],
    ];
    for addresses in steps {
        serve(&mut dataplane, "web", spec.clone(), addresses);
        kernel.run(&dataplane.increment());
        let reached = destinations(
            (0..3).map(|random| kernel.route(from_pod("10.0.4.1:80"), is_local, random)),
        );
        assert_eq!(reached, vec![format!("{}:8080", addresses[0]); 3]);
    }
}

#[test]
fn an_endpoint_is_retired_only_for_the_service_that_lost_it() {
    let mut dataplane = programmed().0;
    for (name, ip, addresses) in [
        ("a", "10.0.4.1", &["10.0.2.3", "10.0.2.4"][..]),
        ("b", "10.0.4.2", &["10.0.2.3"]),
        ("a", "10.0.4.1", &[]),
        ("a", "10.0.4.1", &["10.0.2.4"]),
    ] {
        serve(&mut dataplane, name, json!({"clusterIPs": [ip]}), addresses);
        dataplane.increment();
    }
    let retired: Vec<_> = dataplane
        .take_retired()
        .iter()
        .map(|it| format!("{} {}", it.frontend, it.endpoint))
        .collect();
    assert_eq!(retired, ["10.0.4.1:80 10.0.2.3:8080"]);
}

#[test]
fn the_api_service_leads_to_living_masters_or_the_relay() {
    let (mut dataplane, mut kernel) = programmed();
    serve(
        &mut dataplane,
        "kubernetes",
        json!({"clusterIPs": ["10.0.4.1"]}),
        &["10.0.3.8", "10.0.3.9", "127.0.0.1", "m1"],
    );
    for (dead, expected) in [(1, "10.0.3.9:8080"), (2, "10.0.1.1:10443")] {
        dataplane.set_unreachable_masters(
            dataplane.cluster().masters().into_iter().take(dead).collect(),
        );
        kernel.run(&dataplane.increment());
        assert_eq!(destinations(fates(&mut kernel, from_pod("10.0.4.1:80"))), [expected]);
    }
}

#[test]
fn a_pod_is_isolated_until_its_labels_are_known() {
    let ((mut dataplane, mut kernel), packet) = (programmed(), from_pod("10.0.2.2:80"));
    let metadata = json!({"namespace": "a", "name": "p"});
    let spec = json!({"podSelector": {"matchLabels": {"app": "other"}}, "policyTypes": ["Egress"], "egress": [{}]});
    dataplane.apply(Resource::NetworkPolicies, &json!({"metadata": metadata, "spec": spec}));
    dataplane.set_attachments(vec![Attachment {
        pod: Name::new("a", "p"),
        addresses: vec![packet.source],
        host_ports: vec![],
    }]);
    for expected in ["Dropped", "10.0.2.2:80"] {
        kernel.run(&dataplane.increment());
        assert_eq!(destinations(fates(&mut kernel, packet)), [expected]);
        dataplane.apply(Resource::Pods, &json!({"metadata": metadata}));
    }
}

#[test]
fn a_host_port_goes_before_a_service_on_the_nodes_address() {
    let (mut dataplane, mut kernel) = programmed();
    serve(
        &mut dataplane,
        "web",
        json!({"clusterIPs": ["10.0.4.1"], "externalIPs": ["10.0.3.1"]}),
        &["10.0.2.9"],
    );
    let port = HostPort { address: None, protocol: Protocol::Tcp, port: 80, container_port: 81 };
    for (host_ports, expected) in [(vec![port], "10.0.1.7:81"), (vec![], "10.0.2.9:8080")] {
        let addresses = vec![[10, 0, 1, 7].into()];
        dataplane.set_attachments(vec![Attachment {
            pod: Name::new("a", "p"),
            addresses,
            host_ports,
        }]);
        kernel.run(&dataplane.increment());
        assert_eq!(destinations(fates(&mut kernel, from_pod("10.0.3.1:80"))), [expected]);
    }
}

#[test]
fn no_service_takes_a_port_of_the_cluster_at_a_machine() {
    let own = "10.0.3.1";
    let [internal, external, serving, virtual_address] =
        ["10.0.3.2", "10.0.5.2", "10.0.3.11", "10.0.3.100"];
    let machines = [own, internal, external, serving, virtual_address];
    let other = "10.0.5.9";
    let ports = [80, 2379, 2380, 6443, 8472, 10250];

    let (mut dataplane, mut kernel) = programmed();
    let addresses = [&machines[..], &[other]].concat();
    let named = |port: u16, number: u16| json!({"name": format!("p{port}"), "port": number});
    let metadata = |name: &str| json!({"namespace": "default", "name": name, "labels": {"kubernetes.io/service-name": name}});
    let spec = json!({"clusterIPs": ["10.0.4.1"], "externalIPs": addresses, "ports": ports.map(|port| named(port, port))});
    dataplane.apply(Resource::Services, &json!({"metadata": metadata("web"), "spec": spec}));
    let slice = |name: &str, address: &str| json!({"metadata": metadata(name), "ports": ports.map(|port| named(port, 8080)), "endpoints": [{"addresses": [address]}]});
    dataplane.apply(Resource::EndpointSlices, &slice("web", "10.0.2.9"));

    // The node learns of each machine after the Service.
    let addresses = json!([{"type": "InternalIP", "address": internal}, {"type": "ExternalIP", "address": external}]);
    let node = json!({"metadata": {"name": "n2"}, "spec": {"podCIDRs": ["10.0.2.0/24"]}, "status": {"addresses": addresses}});
    let mut check = |dataplane: &mut Dataplane, address: &str, is_machine: bool| {
        kernel.run(&dataplane.increment());
        for port in ports {
            let to = format!("{address}:{port}");
            let expected = if is_machine && port != 80 { &to } else { "10.0.2.9:8080" };
            for source in [[10, 0, 1, 5], [10, 0, 3, 1]] {
                let packet = Packet { source: source.into(), ..from_pod(&to) };
                assert_eq!(destinations(fates(&mut kernel, packet)), [expected], "{to}");
            }
        }
    };
    check(&mut dataplane, own, true);
    check(&mut dataplane, internal, false);
    dataplane.apply(Resource::Nodes, &node);
    check(&mut dataplane, internal, true);
    check(&mut dataplane, external, true);
    dataplane.apply(Resource::EndpointSlices, &slice("kubernetes", serving));
    check(&mut dataplane, serving, true);
    dataplane.set_master_addresses(vec![virtual_address.parse().unwrap()]);
    check(&mut dataplane, virtual_address, true);
    check(&mut dataplane, other, false);
    check(&mut dataplane, "10.0.4.1", false);
}

#[test]
fn a_headless_slice_counts_for_dns_with_its_own_ports_and_not_for_the_proxy() {
    let (mut dataplane, mut kernel) = programmed();
    serve(&mut dataplane, "web", json!({"clusterIPs": ["10.0.4.1"]}), &["10.0.2.3"]);
    serve(&mut dataplane, "db", json!({"clusterIPs": ["None"]}), &[]);
    for service in ["web", "db"] {
        let labels =
            json!({"kubernetes.io/service-name": service, "service.kubernetes.io/headless": ""});
        let metadata =
            json!({"namespace": "default", "name": format!("{service}-more"), "labels": labels});
        let ports = json!([{"name": "http", "port": 81}, {"name": "unlisted", "port": 82}]);
        let slice = json!({"metadata": metadata, "ports": ports, "endpoints": [{"addresses": ["10.0.2.4"]}]});
        dataplane.apply(Resource::EndpointSlices, &slice);
    }
    kernel.run(&dataplane.increment());
    let reached =
        destinations((0..3).map(|random| kernel.route(from_pod("10.0.4.1:80"), is_local, random)));
    assert_eq!(reached, ["10.0.2.3:8080"; 3]);
    let expected = [Record::Service(82, "10-0-2-4.db.default.svc".into())];
    assert_eq!(
        dns::lookup(dataplane.cluster(), "_unlisted._tcp.db.default.svc"),
        Some(expected.into())
    );
}

#[test]
fn addresses_go_round_the_subnet() {
    let (subnet, mut cursor) = ("10.0.1.0/29".parse().unwrap(), 0);
    let given = [(); 5].map(|()| {
        next_address(subnet, &mut cursor, |ip| ip.to_string() == "10.0.1.3").unwrap().to_string()
    });
    assert_eq!(given, ["10.0.1.2", "10.0.1.4", "10.0.1.5", "10.0.1.6", "10.0.1.2"]);
    assert_eq!(next_address(subnet, &mut cursor, |_| true), None);
}

#[test]
fn names_resolve_as_the_specification_says() {
    let mut dataplane = new_dataplane();
    serve(&mut dataplane, "web", json!({"clusterIPs": ["10.0.4.1", "fd00::401"]}), &["10.0.2.9"]);
    serve(&mut dataplane, "db", json!({"clusterIPs": ["None"]}), &["10.0.2.2"]);
    serve(&mut dataplane, "empty", json!({"clusterIPs": ["None"]}), &[]);
    serve(
        &mut dataplane,
        "away",
        json!({"type": "ExternalName", "externalName": "a.example."}),
        &[],
    );
    let ip = |text: &str| Record::Address(text.parse().unwrap());
    let (web, db) = (
        Record::Service(80, "web.default.svc".into()),
        Record::Service(8080, "first.db.default.svc".into()),
    );
    let forward = [
        ("web.default.svc", Some(vec![ip("10.0.4.1"), ip("fd00::401"), web.clone()])),
        ("_http._tcp.web.default.svc", Some(vec![web])),
        ("_http._udp.web.default.svc", None),
        ("10-0-2-9.web.default.svc", Some(vec![ip("10.0.2.9")])),
        ("db.default.svc", Some(vec![ip("10.0.2.2"), db])),
        ("first.db.default.svc", Some(vec![ip("10.0.2.2")])),
        ("empty.default.svc", None),
        ("away.default.svc", Some(vec![Record::Alias("a.example".into())])),
        ("fd00--7.default.pod", Some(vec![ip("fd00::7")])),
        ("default.svc", Some(vec![])),
        ("example.com.default.svc", None),
    ];
    for (name, expected) in forward {
        assert_eq!(dns::lookup(dataplane.cluster(), name).map(Vec::from_iter), expected, "{name}");
    }
    for (address, name) in [
        ("fd00::401", Some("web.default.svc")),
        ("10.0.2.2", Some("first.db.default.svc")),
        ("192.0.2.1", None),
    ] {
        let expected = name.map(|name| [Record::Pointer(name.into())].into());
        assert_eq!(
            dns::reverse(dataplane.cluster(), address.parse().unwrap()),
            expected,
            "{address}"
        );
    }
}

/// Adds a ready node at 192.0.2.`number`.
fn add_node(dataplane: &mut Dataplane, name: &str, number: u8) {
    let addresses = json!([
        {"type": "InternalIP", "address": format!("192.0.2.{number}")},
        {"type": "ExternalIP", "address": "203.0.113.1"},
        {"type": "Hostname", "address": "bank.example"},
    ]);
    let status =
        json!({"addresses": addresses, "conditions": [{"type": "Ready", "status": "True"}]});
    let spec = json!({"podCIDRs": [format!("10.0.{number}.0/24")]});
    let node = json!({"metadata": {"name": name}, "spec": spec, "status": status});
    dataplane.apply(Resource::Nodes, &node);
}

#[test]
fn the_names_of_nodes_resolve() {
    let mut dataplane = new_dataplane();
    add_node(&mut dataplane, "n1", 1);
    add_node(&mut dataplane, "n2.example", 2);
    add_node(&mut dataplane, "n3.cluster.local", 3);
    let zone = Zone::new("cluster.local").unwrap();
    for (name, kind, expected) in [
        ("n1.", RecordType::A, Some("No Error: 192.0.2.1")),
        ("N2.Example.", RecordType::A, Some("No Error: 192.0.2.2")),
        ("n3.cluster.local.", RecordType::A, Some("No Error: 192.0.2.3")),
        ("n1.", RecordType::AAAA, Some("No Error: ")),
        ("2.2.0.192.in-addr.arpa.", RecordType::PTR, Some("No Error: n2.example.")),
        ("n2.example.", RecordType::MX, None),
        ("n2.", RecordType::A, None),
        ("bank.example.", RecordType::A, None),
        ("1.113.0.203.in-addr.arpa.", RecordType::PTR, None),
    ] {
        let query = Query::query(hickory_proto::rr::Name::from_ascii(name).unwrap(), kind);
        let found = zone.answer(dataplane.cluster(), &query).map(|response| {
            let data: String = response.answers.iter().map(|it| it.data.to_string()).collect();
            format!("{}: {data}", response.metadata.response_code)
        });
        assert_eq!(found.as_deref(), expected, "{name} {kind}");
    }
}

#[test]
fn a_shared_address_is_announced_where_local_endpoints_are() {
    for (local, other) in [("a", "b"), ("b", "a")] {
        for host in ["n1", "n2"] {
            let mut dataplane = new_dataplane();
            add_node(&mut dataplane, "n1", 1);
            add_node(&mut dataplane, "n2", 2);
            for (name, policy) in [(local, "Local"), (other, "Cluster")] {
                let metadata = json!({"namespace": "default", "name": name,
                    "labels": {"kubernetes.io/service-name": name}});
                let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.200"}]},
                    "conditions": [{"type": "trireme.io/Announced", "status": "True"}]});
                let spec = json!({"externalTrafficPolicy": policy});
                let service = json!({"metadata": metadata, "spec": spec, "status": status});
                dataplane.apply(Resource::Services, &service);
                let endpoints = json!([{"addresses": ["10.0.1.2"], "nodeName": host}]);
                let slice = json!({"metadata": metadata, "endpoints": endpoints});
                dataplane.apply(Resource::EndpointSlices, &slice);
            }
            let better: Vec<_> = candidacies(dataplane.cluster(), host).into_values().collect();
            assert!(matches!(&better[..], [nodes] if nodes.is_empty()), "{local} on {host}");
        }
    }
}

/// A node with so many pods, all isolated by one policy with these ingress rules. Returns its
/// script.
fn isolate(dataplane: &mut Dataplane, pods: u8, ingress: &Value) -> String {
    let spec = json!({"podSelector": {}, "policyTypes": ["Ingress"], "ingress": ingress});
    dataplane.apply(
        Resource::NetworkPolicies,
        &json!({"metadata": {"namespace": "a", "name": "p"}, "spec": spec}),
    );
    let attach = |host: u8| {
        dataplane.apply(
            Resource::Pods,
            &json!({"metadata": {"namespace": "a", "name": host.to_string()}, "nodeName": "n1"}),
        );
        Attachment {
            pod: Name::new("a", &host.to_string()),
            addresses: vec![[10, 0, 1, host].into()],
            host_ports: vec![],
        }
    };
    let attachments = (2..2 + pods).map(attach).collect();
    dataplane.set_attachments(attachments);
    dataplane.increment()
}

#[test]
fn a_policy_costs_its_peers_plus_its_ports() {
    let (mut dataplane, mut kernel) = programmed();
    let from: Value = (0..1000)
        .map(|n| json!({"ipBlock": {"cidr": format!("11.{}.{}.0/24", n / 256, n % 256)}}))
        .collect();
    let ports: Value = (1..=1000).map(|n| json!({"port": 2 * n})).collect();
    let script = isolate(&mut dataplane, 5, &json!([{"from": from, "ports": ports}]));
    assert_eq!((script.matches("add rule").count(), dataplane.take_problems().len()), (1001, 0));
    assert!(script.len() < 250_000, "{} bytes", script.len());
    kernel.run(&script);
    for (to, expected) in [("10.0.1.6:2000", "10.0.1.6:2000"), ("10.0.1.6:1999", "Dropped")] {
        let packet = Packet { source: [11, 3, 0, 1].into(), ..from_pod(to) };
        assert_eq!(destinations([kernel.route(packet, is_local, 0)]), [expected]);
    }
}

#[test]
fn an_oversized_service_is_set_aside_and_others_are_not() {
    let (mut dataplane, mut kernel) = programmed();
    serve(&mut dataplane, "web", json!({"clusterIPs": ["10.0.4.1"]}), &["10.0.2.3"]);
    let ports: Value = (1..=1000).map(|port| json!({"port": port})).collect();
    let addresses: Value =
        (0..1000).map(|n| json!(format!("11.0.{}.{}", n / 256, n % 256))).collect();
    let spec = json!({"clusterIPs": ["10.0.4.2"], "ports": ports, "externalIPs": addresses});
    dataplane.apply(
        Resource::Services,
        &json!({"metadata": {"namespace": "a", "name": "huge"}, "spec": spec}),
    );
    kernel.run(&dataplane.increment());
    let problems: Vec<_> = dataplane
        .take_problems()
        .into_iter()
        .map(|one| (one.name.to_string(), one.reason))
        .collect();
    assert_eq!(problems, [("a/huge".to_owned(), "TooManyRules")]);
    assert_eq!(destinations(fates(&mut kernel, from_pod("10.0.4.1:80"))), ["10.0.2.3:8080"]);
}
