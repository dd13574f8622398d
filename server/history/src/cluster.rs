//! The cluster that a command works on: its history, and the resources that users name.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use api_json::Value;
use api_kube::{Client, Options};
use api_types::View;
use api_types::meta::{APIGroupList, APIResource, APIResourceList};
use futures::future::{BoxFuture, join_all};
use trireme_admin::kubeconfig::KubeconfigArgs;
use trireme_admin::moment::Moment;
use trireme_undo::api::{Api, Error, Request};
use trireme_undo::change::{Change, Key, escape};

use crate::terminal::print;

/// The path of the history.
pub const HISTORY: &str = "/trireme/v1/history";
/// Items in one answer: kubectl's number.
const PAGE: usize = 500;

/// A connection, as the user of the kubeconfig.
pub struct Cluster {
    pub client: Client,
    /// For people.
    pub address: String,
    /// The namespace of the kubeconfig's context.
    pub namespace: String,
    begun: Instant,
}

/// Which changes to read.
#[derive(Clone, Debug, Default)]
pub struct Query {
    pub key: Key,
    pub user: Option<String>,
    pub since: Option<Moment>,
    pub until: Option<Moment>,
}

impl Query {
    /// As the query of a URL.
    pub fn text(&self) -> String {
        let Key { group, resource, namespace, name } = self.key.clone();
        let [since, until] = [self.since, self.until].map(|moment| moment.map(|it| it.to_string()).unwrap_or_default());
        let user = self.user.clone().unwrap_or_default();
        let all = [
            ("group", group),
            ("resource", resource),
            ("namespace", namespace),
            ("name", name),
            ("user", user),
            ("since", since),
            ("until", until),
        ];
        let given = all.iter().filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| format!("{name}={}", escape(value))).collect::<Vec<_>>().join("&")
    }
}

/// A resource that the API serves.
pub struct Resource {
    pub api_version: String,
    pub about: APIResource,
}

impl Resource {
    /// The key of an object; without the namespace if the resource has none.
    pub fn key(&self, namespace: &str, name: &str) -> Key {
        Key {
            group: self.api_version.split_once('/').map_or("", |(group, _)| group).to_owned(),
            resource: self.about.name().to_owned(),
            namespace: if self.about.namespaced() == Some(true) { namespace } else { "" }.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Whether kubectl would take the word for it: `deploy`, `Deployment`, `deployments.apps`.
    fn is_called(&self, word: &str) -> bool {
        let (word, group) = word.split_once('.').unwrap_or((word, ""));
        let about = &self.about;
        let mut names =
            [about.name(), about.singular_name(), about.kind()].into_iter().chain(about.short_names().iter());
        names.any(|name| name.eq_ignore_ascii_case(word)) && (group.is_empty() || group == self.key("", "").group)
    }
}

impl Cluster {
    /// `client` is the name under which the command's writes appear in the history and in `managedFields`.
    pub fn connect(access: &KubeconfigArgs, client: &'static str) -> Result<Self> {
        let current = access.current()?;
        let options = Options { user_agent: Some(client), ..access.options_of(&current)? };
        Ok(Self {
            address: options.endpoints.join(", "),
            client: Client::new(options)?,
            namespace: current.namespace,
            begun: Instant::now(),
        })
    }

    /// Calls `each` with the items of the history, the oldest first. Returns the time from which the history is whole.
    pub async fn read_history(&self, query: &Query, each: &mut (dyn FnMut(&Value) + Send)) -> Result<String> {
        let mut next = String::new();
        loop {
            let page =
                match self.client.get(&format!("{HISTORY}?objects=true&limit={PAGE}&{}{next}", query.text())).await {
                    Err(error) if error.code() == 404 => bail!("the cluster at {} keeps no history", self.address),
                    page => page?,
                };
            page["items"].as_array().into_iter().flatten().for_each(&mut *each);
            match page["continue"].as_str().filter(|token| !token.is_empty()) {
                Some(token) => next = format!("&continue={}", escape(token)),
                None => return Ok(page["oldest"].as_str().unwrap_or_default().to_owned()),
            }
        }
    }

    /// Changes, the oldest first, without those of Events.
    pub async fn changes(&self, query: &Query) -> Result<Vec<Change>> {
        let mut changes = Vec::new();
        self.read_history(query, &mut |item| changes.extend(Some(Change::read(item)).filter(|it| !it.is_event())))
            .await?;
        Ok(changes)
    }

    /// The resources in their preferred versions, the core group's first. `root` is empty, or that of a moment.
    pub async fn resources(&self, root: &str) -> Result<Vec<Resource>> {
        let groups = APIGroupList::from_json(self.client.get(&format!("{root}/apis")).await?);
        let mut paths = vec![format!("{root}/api/v1")];
        for group in groups.groups().iter() {
            let versions = [group.preferred_version()].into_iter().chain(group.versions().iter());
            for path in versions.map(|version| format!("{root}/apis/{}", version.group_version())) {
                if !paths.contains(&path) {
                    paths.push(path);
                }
            }
        }
        let mut resources: Vec<Resource> = Vec::new();
        let lists: Vec<_> = paths.iter().map(|path| self.client.get(path)).collect();
        for list in join_all(lists).await {
            let list = match list {
                // An aggregated API that is down must not hide the others.
                Err(error) if error.code() != 0 => continue,
                list => list?,
            };
            let list = APIResourceList::of(&list);
            for about in list.resources().iter().filter(|about| !about.name().contains('/')) {
                let resource = Resource { api_version: list.group_version().to_owned(), about: about.clone() };
                if resources.iter().all(|known| known.key("", "") != resource.key("", "")) {
                    resources.push(resource);
                }
            }
        }
        Ok(resources)
    }

    /// The key and the API version of `TYPE`, `TYPE/NAME` or `TYPE NAME`. The version is empty for a type that is not served.
    pub async fn resolve(&self, root: &str, words: &[String], namespace: &str) -> Result<(Key, String)> {
        let (kind, name) = match words {
            [word] => word.split_once('/').unwrap_or((word, "")),
            [kind, name] => (kind.as_str(), name.as_str()),
            _ => bail!("name a type, or an object as TYPE/NAME"),
        };
        ensure!(!kind.is_empty(), "name a type, or an object as TYPE/NAME");
        if let Some(resource) = self.resources(root).await?.into_iter().find(|resource| resource.is_called(kind)) {
            return Ok((resource.key(namespace, name), resource.api_version));
        }
        // The past of custom objects outlasts their definition.
        let Some((resource, group)) = kind.split_once('.').filter(|_| root.is_empty()) else {
            bail!("the cluster has no resource type {kind:?}; name one whose definition is deleted as PLURAL.GROUP");
        };
        Ok((Key { group: group.to_owned(), ..Key::core(resource, namespace, name) }, String::new()))
    }
}

impl Api for Cluster {
    fn send<'a>(&'a self, path: &'a str, request: Request<'a>) -> BoxFuture<'a, Result<Value, Error>> {
        Box::pin(async move {
            let answer = match request {
                Request::Get => self.client.get(path).await,
                Request::Create(object) => self.client.create(path, object).await,
                Request::Update(object) => self.client.update(path, object).await,
                Request::Delete(options) => self.client.delete(path, options).await,
            };
            answer.map_err(|error| Error { code: error.code(), message: error.to_string() })
        })
    }

    fn changes_since<'a>(&'a self, key: &'a Key, revision: u64) -> BoxFuture<'a, Result<Vec<Change>>> {
        let query = Query { key: key.clone(), since: Some(Moment::Revision(revision)), ..Query::default() };
        Box::pin(async move { self.changes(&query).await })
    }

    fn collections<'a>(&'a self, namespace: &'a str) -> BoxFuture<'a, Result<Vec<(Key, String)>>> {
        Box::pin(async move {
            let resources = self.resources("").await?.into_iter().filter(|it| it.about.verbs().contains("delete"));
            let collections = resources.map(|resource| (resource.key(namespace, ""), resource.api_version));
            Ok(collections.filter(|(key, _)| key.namespace == namespace).collect())
        })
    }

    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn tell(&self, line: &str) {
        print(line);
    }
}
