# shellcheck shell=bash
# An operator for accidents.sh. Its Ledger owns a claim and a Secret for each shard, and snapshots. Its chart has a hook.

snapshots=volumesnapshots.snapshot.storage.k8s.io

operator_creates() { as operator create --validate=false -f - <<<"---"$'\n'"$1"; }

# One reconciliation. Like most operators, it deletes only what it owns, and creates whatever is missing.
operate() {
    local shards owned present shard
    shards=$(k get ledger/main --ignore-not-found -o 'jsonpath={.spec.shards}')
    [ "$shards" ] || return 0
    owned=$(owner example.com/v1 Ledger main)
    present=$(field pvc 'range .items[*]}{.metadata.name}={.metadata.ownerReferences[0].kind} {end')
    for shard in 0 1 2; do
        if ((shard >= shards)) && [[ $present = *shard-$shard=Ledger* ]]; then
            as operator delete pvc,secret "shard-$shard" --ignore-not-found
        elif ((shard < shards)) && [[ $present != *shard-$shard=* ]]; then
            operator_creates "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: shard-$shard, $owned},
              spec: {storageClassName: immediate, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"
            if gone "secret/shard-$shard"; then
                operator_creates "{apiVersion: v1, kind: Secret, metadata: {name: shard-$shard, $owned}, stringData: {key: k$RANDOM}}"
            fi
        fi
    done
    as operator annotate ledger/main "applied=$shards" --overwrite
}

scale_ledger() { merge ledger/main "{spec: {shards: $1}}"; }

rotate_snapshots() {
    as operator delete "$snapshots" --all
    operator_creates "{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot,
      metadata: {generateName: nightly-, $(owner example.com/v1 Ledger main)}, spec: {source: {persistentVolumeClaimName: shard-0}}}"
}

# Replaces the finished Job, as Helm does with the default deletion policy of hooks.
run_hook() {
    k delete job/migrate --ignore-not-found
    apply "{apiVersion: batch/v1, kind: Job, metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}},
      spec: {completions: 0, template: {spec: {restartPolicy: Never, containers: [{name: c, image: 'migrate:$1'}]}}}}"
}

ledger() {
    definition Ledger
    apply "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
      metadata: {name: $snapshots, annotations: {api-approved.kubernetes.io: unapproved}}, spec: {group: snapshot.storage.k8s.io,
      scope: Namespaced, names: {kind: VolumeSnapshot, plural: volumesnapshots}, versions: [$(version v1 true)]}}"
    soon k get "$snapshots" -o name
    soon k get storageclass/local-path
    apply '{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: immediate}, provisioner: trireme.io/local-path}'
    apply '{apiVersion: example.com/v1, kind: Ledger, metadata: {name: main}, spec: {shards: 2}}'
    operate
    rotate_snapshots
    run_hook 1
    k wait pvc/shard-0 pvc/shard-1 '--for=jsonpath={.status.phase}=Bound' --timeout=90s
    k wait job/migrate --for=condition=Complete --timeout=90s
}

scaled_ledger() {
    ledger
    before=$(k get pvc,secret shard-1 -o 'jsonpath={..volumeName} {..data}')
    is "pv/$(field pvc/shard-1 .spec.volumeName)" '.metadata.annotations.trireme\.io/mounted' false
    scale_ledger 1
    operate
    refused 'choose a change' undo ledger/main
    as operator patch ledger/main --subresource=status --type=merge -p '{"status": {"shards": 1}}'
    undo ledger/main
    operate
    test "$(k get pvc,secret shard-1 -o 'jsonpath={..volumeName} {..data}')" = "$before"

    moment=$(revision)
    run_hook 2
    rotate_snapshots
    newest=$(k get "$snapshots" -o name)
    undo --to "$moment"
    test "$(k get "$snapshots" -o name)" = "$newest"

    scale_ledger 3
    operate
    soon is pvc/shard-2 .status.phase Bound
    refused 'shard-2, and may delete it' undo ledger/main
    is ledger/main .spec.shards 3
}
