//! An interpreter of the part of nftables' language that the rules use. It panics where the kernel
//! would refuse.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use api_kinds::networking::cidr::IpNet;

#[derive(Clone, Copy, Debug)]
pub struct Packet {
    pub source: IpAddr,
    pub destination: SocketAddr,
    pub protocol: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Delivered { to: SocketAddr, is_masqueraded: bool },
    Refused,
    Dropped,
}

#[derive(Default)]
pub struct Kernel(BTreeMap<String, Table>);

#[derive(Default)]
struct Table {
    sets: BTreeMap<String, BTreeMap<String, String>>,
    chains: BTreeMap<String, Vec<String>>,
}

impl Kernel {
    pub fn run(&mut self, script: &str) {
        let mut lines =
            script.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        while let Some(line) = lines.next() {
            match line.splitn(6, ' ').collect::<Vec<_>>()[..] {
                [_, "table", family, _] => drop(self.0.remove(family)),
                ["table", family, ..] => {
                    self.0.entry(family.into()).or_default().declare(&mut lines)
                }
                [verb, kind, family, "trireme", name, ref rest @ ..] => {
                    self.0.get_mut(family).unwrap().execute((verb, kind), name, &rest.concat());
                }
                _ => panic!("unknown command: {line}"),
            }
        }
    }

    /// The number of elements of each set, and of rules of each chain.
    pub fn sizes(&self) -> Vec<(&String, usize)> {
        let sets =
            self.0.values().flat_map(|table| &table.sets).map(|(name, set)| (name, set.len()));
        sets.chain(
            self.0
                .values()
                .flat_map(|table| &table.chains)
                .map(|(name, chain)| (name, chain.len())),
        )
        .collect()
    }

    pub fn forget_affinity(&mut self) {
        self.0.values_mut().for_each(|table| table.set("affinity").clear());
    }

    /// Takes the first packet of a connection through the hooks of a node.
    pub fn route(&mut self, packet: Packet, is_local: fn(IpAddr) -> bool, random: u32) -> Fate {
        let table = self.0.get_mut(if packet.source.is_ipv4() { "ip" } else { "ip6" }).unwrap();
        let mut walk = Walk {
            table,
            packet,
            is_local,
            random,
            ct_mark: 0,
            mark: 0,
            priority: "0".into(),
            is_masqueraded: false,
        };
        let fate = walk.hooks().err();
        assert_eq!((walk.mark, &*walk.priority), (0, "0"), "a packet keeps a mark or a priority");
        fate.unwrap_or(Fate::Delivered {
            to: walk.packet.destination,
            is_masqueraded: walk.is_masqueraded,
        })
    }
}

impl Table {
    fn declare<'a>(&mut self, lines: &mut impl Iterator<Item = &'a str>) {
        while let [kind, name, ..] = lines.next().unwrap().split(' ').collect::<Vec<_>>()[..] {
            if kind == "chain" {
                let rules =
                    lines.take_while(|line| *line != "}").filter(|line| !line.starts_with("type "));
                self.chains.insert(name.into(), rules.map(String::from).collect());
            } else {
                self.sets.insert(name.into(), BTreeMap::new());
            }
        }
    }

    fn execute(&mut self, command: (&str, &str), name: &str, rest: &str) {
        let elements = rest
            .trim_matches(['{', ' ', '}'])
            .split(", ")
            .map(|it| it.split_once(" : ").unwrap_or((it, "")));
        match command {
            ("add", "set") => assert!(self.sets.insert(name.into(), BTreeMap::new()).is_none()),
            ("add", "chain") => _ = self.chains.entry(name.into()).or_default(),
            ("add", "rule") => self.chains.get_mut(name).unwrap().push(rest.into()),
            ("add", "element") => {
                elements.for_each(|(key, value)| {
                    assert!(self.set(name).insert(key.into(), value.into()).is_none())
                });
            }
            ("delete", "element") => {
                elements.for_each(|(key, _)| assert!(self.set(name).remove(key).is_some()))
            }
            ("flush", "chain") => self.chains.get_mut(name).unwrap().clear(),
            ("delete", _) => {
                let texts = self
                    .chains
                    .values()
                    .flatten()
                    .chain(self.sets.values().flat_map(BTreeMap::values));
                assert!(
                    texts.flat_map(|text| text.split([' ', '@'])).all(|word| word != name),
                    "{name} is in use"
                );
                assert!(self.sets.remove(name).is_some() || self.chains.remove(name).is_some());
            }
            _ => panic!("unknown command: {command:?}"),
        }
    }

    fn set(&mut self, name: &str) -> &mut BTreeMap<String, String> {
        self.sets.get_mut(name.trim_start_matches('@')).unwrap_or_else(|| panic!("no set {name}"))
    }
}

enum Verdict {
    Accept,
    Return,
    End(Fate),
}

/// The rest of a rule.
struct Words<'a>(&'a str);

impl<'a> Words<'a> {
    fn skip(&mut self, words: &str) -> bool {
        self.0.strip_prefix(words).map(|rest| self.0 = rest.trim_start()).is_some()
    }

    fn until(&mut self, end: &str) -> &'a str {
        let (taken, rest) = self.0.split_once(end).unwrap_or((self.0, ""));
        self.0 = rest;
        taken
    }

    fn word(&mut self) -> &'a str {
        self.until(" ")
    }
}

struct Walk<'a> {
    table: &'a mut Table,
    packet: Packet,
    is_local: fn(IpAddr) -> bool,
    random: u32,
    ct_mark: u32,
    mark: u32,
    priority: String,
    is_masqueraded: bool,
}

impl Walk<'_> {
    fn hooks(&mut self) -> Result<(), Fate> {
        let is_own = (self.is_local)(self.packet.source);
        self.hook(if is_own { "nat-output" } else { "nat-prerouting" })?;
        self.hook(if is_own { "translated-output" } else { "translated-prerouting" })?;
        assert_eq!(self.ct_mark & 0x00ff_ffff, 0, "a connection keeps more than its scope");
        if (self.is_local)(self.packet.destination.ip()) {
            return self.hook("filter-input");
        }
        if !is_own {
            self.hook("filter-forward")?;
        }
        self.hook("nat-postrouting")
    }

    fn hook(&mut self, chain: &str) -> Result<(), Fate> {
        if let Verdict::End(fate) = self.chain(chain) { Err(fate) } else { Ok(()) }
    }

    fn chain(&mut self, name: &str) -> Verdict {
        self.table.chains[name]
            .clone()
            .iter()
            .find_map(|rule| self.rule(&mut Words(rule)))
            .unwrap_or(Verdict::Return)
    }

    /// `None` goes on with the next rule.
    fn rule(&mut self, words: &mut Words<'_>) -> Option<Verdict> {
        let whole = words.0;
        match words.word() {
            "" => return None,
            "accept" => return Some(Verdict::Accept),
            "return" => return Some(Verdict::Return),
            "drop" => return Some(Verdict::End(Fate::Dropped)),
            "reject" => return Some(Verdict::End(Fate::Refused)),
            "goto" => return Some(self.chain(words.word())),
            "jump" => {
                return Some(self.chain(words.word()))
                    .filter(|verdict| !matches!(verdict, Verdict::Return));
            }
            verb @ ("dnat" | "masquerade") => return self.translate(verb, words),
            verb @ ("update" | "delete") => self.write_map(verb, words)?,
            "counter" => {}
            "ct" if words.skip("mark set") => {
                self.ct_mark = self.expression(words)?.parse().unwrap()
            }
            "meta" if words.skip("mark set") => {
                self.mark = self.expression(words)?.parse().unwrap()
            }
            "meta" if words.skip("priority set") => self.priority = self.expression(words)?,
            _ => return self.test(&mut Words(whole)),
        }
        self.rule(words)
    }

    fn translate(&mut self, verb: &str, words: &mut Words<'_>) -> Option<Verdict> {
        self.is_masqueraded = verb == "masquerade";
        if verb == "dnat" {
            words.until(" to ");
            let endpoint = self.expression(words)?;
            let (ip, port) = endpoint.split_once(" . ").unwrap();
            self.packet.destination = SocketAddr::new(ip.parse().unwrap(), port.parse().unwrap());
        }
        Some(Verdict::Accept)
    }

    fn write_map(&mut self, verb: &str, words: &mut Words<'_>) -> Option<()> {
        let map = words.until(" { ");
        let (key, value) = (
            self.expression(&mut Words(words.until(" : ")))?,
            self.expression(&mut Words(words.until(" }")))?,
        );
        match verb {
            // As in the kernel, an update leaves the value of an existing element as it is.
            "update" => _ = self.table.set(map).entry(key).or_insert(value),
            _ => _ = self.table.set(map).remove(&key),
        }
        Some(())
    }

    fn test(&mut self, words: &mut Words<'_>) -> Option<Verdict> {
        let value = self.expression(words)?;
        if words.skip("vmap") {
            let verdict = self.table.set(words.word()).get(&value)?.clone();
            return self.rule(&mut Words(&verdict));
        }
        let is_negated = !words.skip("==") && words.skip("!=");
        let holds = match words.word() {
            "{" => words.until(" } ").split(", ").any(|listed| listed == value),
            set if set.starts_with('@') => {
                self.table.set(set).keys().any(|key| covers(key, &value))
            }
            constant => covers(constant, &value),
        };
        if holds == is_negated { None } else { self.rule(words) }
    }

    /// `None` when a map lacks the key.
    fn expression(&mut self, words: &mut Words<'_>) -> Option<String> {
        let mut value = self.field(words);
        while words.skip(".") {
            value = format!("{value} . {}", self.field(words));
        }
        if words.skip("map") {
            self.table.set(words.word()).get(&value).cloned()
        } else {
            Some(value)
        }
    }

    fn field(&self, words: &mut Words<'_>) -> String {
        let Packet { source, destination, protocol } = self.packet;
        let route_type =
            |address| if (self.is_local)(address) { "local" } else { "unicast" }.to_owned();
        match (words.word(), words.word()) {
            ("0", "") => "0".into(),
            ("ip" | "ip6", "saddr") => source.to_string(),
            ("ip" | "ip6", "daddr") => destination.ip().to_string(),
            ("th", "dport") => destination.port().to_string(),
            ("meta", "l4proto") => protocol.into(),
            ("jhash", "ip" | "ip6") if words.skip("saddr mod 4294967295 seed 1") => {
                source.to_string()
            }
            ("meta", "iifname") => "eth0".into(),
            ("meta", "priority") => self.priority.clone(),
            ("meta", "mark") => self.mark.to_string(),
            ("ct", "mark") if words.skip("and 0xff000000") => {
                (self.ct_mark & 0xff00_0000).to_string()
            }
            ("ct", "mark") if words.skip("and 0xfe000000") => {
                (self.ct_mark & 0xfe00_0000).to_string()
            }
            ("ct", "mark") => self.ct_mark.to_string(),
            ("ct", "state") => "new".into(),
            ("fib", "saddr") if words.skip("type") => route_type(source),
            ("fib", "daddr") if words.skip("type") => route_type(destination.ip()),
            ("numgen", "random") if words.skip("mod") => {
                (self.random % words.word().parse::<u32>().unwrap()).to_string()
            }
            other => panic!("unknown expression: {other:?}"),
        }
    }
}

fn covers(constant: &str, value: &str) -> bool {
    let port = |text: &str| text.parse::<u16>().unwrap();
    match constant.split_once('-') {
        Some((first, last)) => (port(first)..=port(last)).contains(&port(value)),
        None if constant.contains('/') => {
            constant.parse::<IpNet>().unwrap().contains(&value.parse::<IpAddr>().unwrap())
        }
        None => constant == value,
    }
}
