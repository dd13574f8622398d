//! Hints for the keys of k3s' `config.yaml`: what takes their place here.

/// What to use for a key of k3s.
pub fn hint(key: &str) -> Option<&'static str> {
    // In k3s, a `+` appends to the value from an earlier file.
    Some(match key.trim_end_matches('+') {
        "tls-san" => "use `trireme install --san`",
        "node-name" => "use `trireme install --name`",
        "node-ip" | "advertise-address" | "bind-address" | "flannel-iface" => {
            "use `trireme install --address`"
        }
        "server" => "use `trireme install --join`",
        "token-file" | "agent-token" => {
            "`trireme cluster add` and `trireme cluster add-node` make tokens"
        }
        "service-cidr" => "use service-cluster-ip-range",
        "private-registry" => "use `trireme install --registries`",
        "disable-agent" => "use `trireme install --no-node`",
        "node-external-ip" => "use the node's setting node-external-ip",
        "node-label" => "use the node's setting node-labels",
        "node-taint" => "use the node's setting register-with-taints",
        "flannel-backend" | "disable-network-policy" => "see the node's setting pod-network",
        "disable-kube-proxy" => "use the node's setting no-service-proxy",
        "kubelet-arg" | "kube-proxy-arg" => "use `trireme install --node-setting KEY=VALUE`",
        "kube-apiserver-arg" | "kube-controller-manager-arg" | "kube-scheduler-arg" => {
            "use `trireme install --server-setting KEY=VALUE`"
        }
        "disable" => {
            "no add-on is deployed; the master's setting controllers turns built-in controllers off"
        }
        "cluster-init" | "datastore-endpoint" => {
            "leave it out: the store is built in, and more masters can always join"
        }
        "secrets-encryption" => "leave it out: Secrets are always encrypted",
        "write-kubeconfig" | "write-kubeconfig-mode" | "write-kubeconfig-group" => {
            "root's kubeconfig is /etc/trireme/kubeconfig, and `trireme kubeconfig --user` makes one for a person"
        }
        "debug" => "use log: debug",
        other if other.starts_with("etcd-snapshot-") || other.starts_with("etcd-s3") => {
            "see the master's settings backup-to, backup-every and backup-keep"
        }
        _ => return None,
    })
}
