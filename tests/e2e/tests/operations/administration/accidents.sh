#!/usr/bin/env bash
# Accidents and their undos, for accidents.rs. Usage: accidents.sh NAMESPACE FUNCTION [ARGUMENT...]
# With CONTINUE=1 it acts in the namespace of an earlier call.
# Most are from public reports; their addresses are below github.com. Commands play the parts of operators.
set -euxo pipefail
ns=$1

k() { kubectl -n "$ns" "$@"; }
as() { k --as="system:serviceaccount:tools:$1" --as-group=system:masters "${@:2}"; }
undo() { trireme undo -n "$ns" --yes "$@"; }
field() { k get "$1" -o "jsonpath={$2}"; }
is() { test "$(field "$1" "$2")" = "$3"; }
gone() { test -z "$(k get "$1" --ignore-not-found -o name)"; }
merge() { k patch "$1" --type=merge -p $'---\n'"$2" "${@:3}"; }
apply() { k apply --server-side -f - <<<"---"$'\n'"$1"; }
revision() { k get --raw '/trireme/v1/history?until=0' | grep -oP '"revision": ?"\K[0-9]+'; }
owner() { echo "ownerReferences: [{apiVersion: $1, kind: $2, name: $3, uid: '$(field "$2/$3" .metadata.uid)'}]"; }
soon() {
    local deadline=$((SECONDS + 90))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 0.2
    done
}
refused() {
    if said=$("${@:2}" 2>&1); then return 1; fi
    grep -e "$1" <<<"$said"
}

database() {
    apply "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: $1, selector: {matchLabels: {app: db}},
      persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete},
      template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: 'db:1', volumeMounts: [{name: data, mountPath: /data}]}]}},
      volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}"
    soon is sts/db .status.readyReplicas "$1"
    volume=$(field pvc/data-db-0 .spec.volumeName)
}
has_old_volume() {
    soon is pod/db-0 .status.phase Running
    is pvc/data-db-0 '.spec.volumeName} {.status.phase}{.metadata.deletionTimestamp' "$volume Bound"
    is "pv/$volume" '.spec.persistentVolumeReclaimPolicy}{.metadata.deletionTimestamp' Delete
}
version() {
    echo "{name: $1, served: $2, storage: $2, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}"
}
definition() {
    apply "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ${1,}s.example.com},
      spec: {group: example.com, scope: Namespaced, names: {kind: $1, plural: ${1,}s}, versions: [${2:-$(version v1 true)}]}}"
    soon k get "${1,}s"
}

# fluxcd/flux2/issues/1366
pruned_namespace() {
    database 1
    k create quota full --hard=persistentvolumeclaims=0
    apply "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: $ns, $(owner v1 Namespace "$ns")}}"
    since=$(revision)
    as flux delete namespace "$ns"
    as flux create namespace "$ns"
    undo --user system:serviceaccount:tools:flux --since "$since"
    has_old_volume
    is "clusterrole/$ns" '.metadata.ownerReferences[0].uid' "$(field "namespace/$ns" .metadata.uid)"
    undo --user system:serviceaccount:tools:flux --since "$since" | grep 'nothing to do'
}

# kubernetes/kubernetes/issues/69980 and 85465
storage_in_use() {
    database 1
    pod=$(field pod/db-0 .metadata.uid)
    for object in pvc/data-db-0 "pv/$volume"; do
        k delete "$object" --wait=false
        undo "$object"
        has_old_volume
    done
    k delete pvc/data-db-0 "pv/$volume" --wait=false
    undo pvc/data-db-0 "pv/$volume"
    has_old_volume
    is pod/db-0 .metadata.uid "$pod"
}

scaled_database() {
    database 1
    soon is "pv/$volume" '.metadata.annotations.trireme\.io/mounted' true
    k scale sts/db --replicas=0
    soon gone "pv/$volume"
    undo sts/db
    has_old_volume
    k delete pvc/data-db-0 pod/db-0
    soon is pod/db-0 .status.phase Running
    newer=$(field pvc/data-db-0 .spec.volumeName)
    undo pvc/data-db-0 | grep "$newer"
    has_old_volume
    is "pv/$newer" .spec.persistentVolumeReclaimPolicy Retain
    k scale sts/db --replicas=2
    refused 'would delete volumes' undo sts/db
}

canary() {
    database 2
    merge sts/db '{spec: {updateStrategy: {rollingUpdate: {partition: 1}}}}'
    k set image sts/db db=db:2
    soon is sts/db '.status.observedGeneration} {.status.updatedReplicas' '3 1'
    k delete sts/db
    undo sts/db
    is pod/db-0 '.spec.containers[0].image' db:1
    k delete pod/db-0
    soon is pods '.items[*].spec.containers[0].image' 'db:1 db:2'
    has_old_volume
}

# rook/kubectl-rook-ceph/pull/170, fluxcd/flux2/issues/4570, velero-io/velero/issues/1687
held_by_finalizer() {
    definition Store
    apply '{apiVersion: example.com/v1, kind: Store, metadata: {name: ceph, finalizers: [example.com/wipe]}}'
    merge store/ceph '{status: {phase: Ready}}' --subresource=status
    apply "{apiVersion: v1, kind: Secret, metadata: {name: keys, $(owner example.com/v1 Store ceph)}}"
    keys=$(field secret/keys .metadata.uid)
    k delete store/ceph --wait=false
    refused 'example.com/wipe.*--remove-finalizers' undo store/ceph
    undo store/ceph --remove-finalizers
    is secret/keys '.metadata.uid} {.metadata.ownerReferences[0].uid' "$keys $(field store/ceph .metadata.uid)"
    k delete namespace "$ns" --wait=false
    undo "namespace/$ns" --remove-finalizers
    is store/ceph '.status.phase} {.metadata.finalizers[*]}{.metadata.deletionTimestamp' 'Ready example.com/wipe'
}

# argoproj/argo-cd/issues/29600, and a new storage version
finalizer_deletes_workloads() {
    definition Application
    apply '{apiVersion: example.com/v1, kind: Application, metadata: {name: guestbook, finalizers: [example.com/resources]}}'
    k -n default create deployment guestbook --image=web --replicas=0
    k delete application/guestbook --wait=false
    as argo -n default delete deployment guestbook
    as argo patch application/guestbook --type=merge -p 'metadata: {finalizers: null}'
    merge crd/applications.example.com "{spec: {versions: [$(version v1 false), $(version v2 true)]}}"
    soon k get --raw "/apis/example.com/v2/namespaces/$ns/applications"
    undo application/guestbook
    k -n default get deployment guestbook
    k get --raw "/apis/example.com/v2/namespaces/$ns/applications/guestbook"
}

# openshift/origin/issues/19899, razee-io/Razee/issues/15
cluster_objects() {
    node='{apiVersion: v1, kind: Node, metadata: {name: spare}}'
    apply "$node"
    merge node/spare '{metadata: {labels: {disk: ssd}}, spec: {taints: [{key: dedicated, effect: NoSchedule}]}}'
    k delete node/spare clusterrole/cluster-admin --wait=false
    apply "$node"
    undo node/spare clusterrole/cluster-admin
    is node/spare '.metadata.labels.disk} {.spec.taints[?(@.key=="dedicated")].effect' 'ssd NoSchedule'
    is clusterrole/cluster-admin '.rules[0].verbs[0]' '*'
}

# velero-io/velero/issues/8800 and 8801. The pods fit no node, so only this script ends them.
half_finished_job() {
    for job in half:2 whole:1; do
        apply "{apiVersion: batch/v1, kind: Job, metadata: {name: ${job%:*}}, spec: {completionMode: Indexed, completions: ${job#*:},
          template: {spec: {restartPolicy: Never, nodeSelector: {fits: nowhere}, containers: [{name: c, image: work}]}}}}"
        soon is "job/${job%:*}" .status.active 1
        merge "$(k get pods -l "job-name=${job%:*}" -o name)" '{status: {phase: Succeeded}}' --subresource=status
        soon is "job/${job%:*}" .status.completedIndexes 0
    done
    k wait job/whole --for=condition=Complete --timeout=90s
    k delete jobs half whole
    undo jobs half whole | grep 'whole.*had finished'
    soon is pods '.items[*].spec.hostname' half-1
    is jobs '.items[*].status.completedIndexes' 0
}

# kubernetes/kubernetes/issues/108161
prune_across_namespaces() {
    namespace() { echo "---"$'\n'"{apiVersion: v1, kind: Namespace, metadata: {name: $1, labels: {set: $ns}}}"; }
    namespace "$ns-other" | k apply -f -
    k -n "$ns-other" create secret generic login --from-literal=password=old
    since=$(revision)
    namespace "$ns" | as pipeline apply --prune --prune-allowlist=core/v1/Namespace -l "set=$ns" -f - | grep "$ns-other pruned"
    trireme undo --yes --user system:serviceaccount:tools:pipeline --since "$since"
    ns=$ns-other is secret/login .data.password b2xk
}

# helm/charts/issues/15008, helm/helm/issues/4137
helm_release() {
    mkdir -p chart/templates
    echo '{apiVersion: v2, name: shop, version: 1.0.0}' >chart/Chart.yaml
    printf 'apiVersion: v1\nkind: Secret\nmetadata: {name: login}\ndata: {password: "{{ .Values.password }}"}\n' >chart/templates/login.yaml
    release() { helm -n "$ns" upgrade --install shop ./chart --set "password=$1"; }
    release b2xk
    release YmFk
    undo secret/login
    is secret/login .data.password b2xk
    release Zml4
    moment=$(revision)
    helm -n "$ns" uninstall shop
    undo --to "$moment"
    is secret/login .data.password Zml4
    release bmV3 | grep 'REVISION: 4'
}

replaced_release() {
    secret() { apply "{apiVersion: v1, kind: Secret, metadata: {name: login}, data: {password: $1}}"; }
    service() { apply "{apiVersion: v1, kind: Service, metadata: {name: $1}, spec: {type: NodePort, ports: [$2]}}"; }
    secret b2xk
    service web '{name: a, port: 1, nodePort: 30061}, {name: b, port: 2, nodePort: 30062}'
    moment=$(revision)
    k delete secret/login service/web
    secret bmV3
    service other '{port: 1, nodePort: 30061}'
    k create configmap extra
    undo --to "$moment" --exclude service/other
    is secret/login .data.password b2xk
    is service/web '.spec.ports[1].nodePort' 30062
    is service/other '.spec.ports[0].nodePort' 30061
    gone configmap/extra
    secret YmFk
    undo secret/login
    undo secret/login | grep 'nothing to do'
    secret Zml4
    refused 'too early' undo --to 2020-01-01
    refused 'is a revision' undo --user admin --since 0
    refused 'minutes' undo --user admin --since 100
    refused 'check the name' undo secret/logn
}

# velero-io/velero/issues/2443. A policy refuses Secrets until a later object is back, as a webhook does until its server is.
admission_is_not_back() {
    k create secret generic login
    k create configmap gate
    apply "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: gate}, spec: {
      paramKind: {apiVersion: v1, kind: ConfigMap}, validations: [{expression: 'true'}],
      matchConstraints: {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}},
        resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}}}"
    apply '{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: gate}, spec: {
      policyName: gate, validationActions: [Deny], paramRef: {name: gate, parameterNotFoundAction: Deny}}}'
    k delete namespace "$ns"
    undo "namespace/$ns" | grep 'login.*FAILED'
    k get secret/login
}

leaked_password() {
    k create deployment web --image=web -- swordfish
    soon is deployment/web .status.readyReplicas 1
    k delete deployment/web --cascade=foreground
    refused 'nothing was removed' trireme history purge deployment/web --yes
    trireme history -n "$ns" purge deployment/web --yes | grep pods/web-
    test "$(trireme history -n "$ns" -o json | grep -c swordfish)" = 0
}

# Then a change from before the deletion is undone too.
large_plan() {
    printf '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m%d", "labels": {"set": "m"}}}\n' {1..110} | k create -f - >/dev/null
    k label configmap/m1 wrong=yes
    moment=$(field configmap/m1 .metadata.resourceVersion)
    k delete --raw "/api/v1/namespaces/$ns/configmaps?labelSelector=set" >/dev/null
    k create secret generic extra
    undo --to "$moment" | tr -s ' \n' ' ' | grep 'Summary of 111 steps.*: delete 1 secrets restore 110 configmaps 100 of 111 steps'
    test "$(k get configmaps -l set -o name | wc -l)" = 110
    undo --revision "$moment"
    is configmap/m1 .metadata.labels '{"set":"m"}'
}

# The start of a random accident.
shop() {
    database 2
    k create deployment web --image=web:1
    k create configmap settings --from-literal=colour=red
    k create secret generic login --from-literal=password=old
    soon is deployment/web .status.readyReplicas 1
}

# shellcheck source=/dev/null
. "$(dirname "$0")/operator.sh"

[ "${CONTINUE:-}" ] || k create namespace "$ns"
"${@:2}"
