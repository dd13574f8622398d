"""Values that a schema alone does not suggest."""

# ruff: noqa: E501 (data, with one case or group of cases in a line)

# Further values for string fields, by a pattern of the field's name: the first is valid, the others are usual or near misses.
HINTS = {
    r"cidrs?$|except|Ranges": ["198.51.100.0/25", "192.0.2.1/24", "192.0.2.0", "192.000.2.0/24", "2001:db8::/64", " 192.0.2.0/24"],
    r"(^ip|IP)s?$|^address|nameservers": ["192.0.2.44", "192.0.02.44", "::ffff:192.0.2.44", "2001:DB8::0:1", "2001:db8::2", "0.0.0.0", "127.0.0.1", "None"],
    r"host|externalName|searches|domain": ["a.example", "*.example", "a.example.", "192.0.2.1", "a_b.example", "a.example:80"],
    r"fieldPath": ["metadata.namespace", "spec.nodeName", "status.podIPs", "metadata.annotations", "metadata.annotations['a/b']", "status.phase", ".a"],
    r"[pP]ath$|directory|Dir$|Profile$": ["some/where", "/some/where", "../up", "/a/../b", "..data", "/a//b", "/a:b", "/"],
    r"^url$": ["https://other.invalid", "http://hook.invalid", "https://hook.invalid/?a=b", "https://user@hook.invalid/#a"],
    r"[eE]xpression$|^rule$": ["true", "1 +", "42", "'text'", "unknown.a", "oldSelf == self", "params.data.a == 'b'"],
    r"^schedule$": ["@daily", "@every 1h", "* * * *", "0 0 * * * *", "61 * * * *", "TZ=UTC 0 0 * * *", "0 0 30 2 *", "0 0 * * 7", "0 0 L * ?", "5-1 * * * *", "*/0 * * * *", "0 0 ? JAN-mar 1,3"],
    r"timeZone": ["UTC", "Local", "europe/paris", "Mars/Base", "Etc/GMT+1", "+01:00"],
    r"Indexes$": ["0,2", "2,0", "0-9", "1-1"],
    r"^image$|^reference$": ["app:latest", "app@sha256:" + "0" * 64, " app", "App:1", "registry.example:5000/app"],
    r"[sS]ignerName|finalizers|managedBy|controller$": ["example.com/other", "kubernetes.io/other", "plain"],
    r"^(verbs|apiGroups|apiVersions|operations|resources|namespaces|nonResourceURLs)$": ["*", "*/*", "pods/*"],
    r"^(key|topologyKey)$": ["example.com/key", "beta.kubernetes.io/os", "node-role.kubernetes.io/master", "a/b/c"],
    r"^name$": ["other", "1st", "a.b", "a:b", "a" * 16, "a" * 53, "system-a", "a-"],
    r"^(apiVersion|group|apiGroup)$": ["example.com", "apps/v1", "v1", "a/b/c"],
}
# Further keys for maps.
KEYS = ["other", "example.com/other", "Not Valid!", "", "a" * 64, "kubernetes.io/other", "..", "memory", "hugepages-1Gi"]
# Field selectors to try on every kind, beside the scalar fields of its spec and status.
SELECTORS = "metadata.name metadata.namespace metadata.uid name source spec.host spec.pool.name status.podIPs".split()
