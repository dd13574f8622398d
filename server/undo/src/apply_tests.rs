//! Deletions that meet writes made after the plan.

use std::sync::Mutex;
use std::time::Duration;

use api_json::{Value, json};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use crate::api::{Api, Error, Request};
use crate::change::{Change, Key};
use crate::{Action, Plan, Step, apply};

/// A namespace at revision 1, whose history gets one more change while the first deletion is on its way.
struct Race {
    change: Change,
    /// The versions that deletions named, and what the user was told.
    log: Mutex<Vec<String>>,
}

fn version(revision: u64) -> Value {
    json!({"metadata": {"uid": "u", "resourceVersion": revision.to_string()}, "spec": revision})
}

impl Api for Race {
    fn send<'a>(&'a self, _: &'a str, request: Request<'a>) -> BoxFuture<'a, Result<Value, Error>> {
        let Request::Delete(options) = request else { return ready(Ok(version(2))).boxed() };
        let named = options["preconditions"]["resourceVersion"].as_str().unwrap();
        self.tell(named);
        ready(if named == "2" { Ok(Value::Null) } else { Err(Error { code: 409, message: String::new() }) }).boxed()
    }

    fn changes_since<'a>(&'a self, _: &'a Key, revision: u64) -> BoxFuture<'a, anyhow::Result<Vec<Change>>> {
        let is_new = revision <= self.change.revision && !self.log.lock().unwrap().is_empty();
        ready(Ok(is_new.then(|| self.change.clone()).into_iter().collect())).boxed()
    }

    fn collections<'a>(&'a self, _: &'a str) -> BoxFuture<'a, anyhow::Result<Vec<(Key, String)>>> {
        ready(Ok(Vec::new())).boxed()
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn tell(&self, line: &str) {
        self.log.lock().unwrap().push(line.trim_start_matches("namespaces/shop: ").to_owned());
    }
}

#[test]
fn a_deletion_spares_what_a_person_changed_after_the_plan() {
    let shop = Key::core("namespaces", "", "shop");
    for (user, key, uid, expected) in [
        ("bob", shop.clone(), "u", &["1", "left alone: bob has changed it since"][..]),
        ("bob", Key::core("secrets", "shop", "s"), "s", &["1", "left alone: bob has changed secrets/s since"]),
        ("bob", Key::core("secrets", "bank", "s"), "s", &["1", "2", "deleted"]),
        ("system:controller", shop.clone(), "u", &["1", "2", "deleted"]),
    ] {
        let (user, uid, previous, object) = (user.to_owned(), uid.to_owned(), version(1), version(2));
        let change = Change { revision: 2, user, key, uid, previous, object, ..Change::default() };
        let race = Race { change, log: Mutex::default() };
        let step = Step { key: shop.clone(), object: version(1), action: Action::Delete };
        let plan = Plan { steps: vec![step], ..Plan::default() };
        assert_eq!(apply(&race, &plan, Duration::from_secs(1)).now_or_never(), Some(0));
        assert_eq!(*race.log.lock().unwrap(), expected);
    }
}
