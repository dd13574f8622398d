# The workloads of migration.py, in the namespace `shop`.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: a.example.test/nginx:1, ports: [{containerPort: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, clusterIP: 10.112.0.80, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /var/lib/disk}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: a.example.test/busybox:1
        command: [sh, -c, "echo kept >/data/file; exec tail -f /data/file"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: logs}}
  template:
    metadata: {labels: {app: logs}}
    spec:
      containers:
      - {name: logs, image: a.example.test/busybox:1, command: [tail, -f, /etc/passwd]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "* * * * *"
  successfulJobsHistoryLimit: 1000
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: report, image: a.example.test/busybox:1, command: [date]}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {data: {type: object, additionalProperties: {type: string}}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hook}
spec:
  selector: {matchLabels: {app: hook}}
  template:
    metadata: {labels: {app: hook}}
    spec:
      volumes: [{name: tls, secret: {secretName: hook}}]
      containers:
      - name: hook
        image: a.example.test/webhook:1
        args: [--tls-cert-file=/tls/tls.crt, --tls-private-key-file=/tls/tls.key]
        volumeMounts: [{name: tls, mountPath: /tls}]
---
apiVersion: v1
kind: Service
metadata: {name: hook}
spec: {selector: {app: hook}, ports: [{port: 443}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: widgets}
webhooks:
- name: widgets.example.test
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {caBundle: CA_BUNDLE, service: {namespace: shop, name: hook, path: /custom-resource}}
  rules: [{apiGroups: [example.test], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [widgets]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: view}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, namespace: shop, name: default}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts}
data:
  call-api: |
    set -e
    cd /var/run/secrets/kubernetes.io/serviceaccount
    for file in /tmp/first-token token; do
      curl --fail --silent --show-error --cacert ca.crt --header "Authorization: Bearer $(cat $file)" \
        https://kubernetes.default.svc/api/v1/namespaces/shop/services/web
    done
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: scripts, configMap: {name: scripts}}]
      containers:
      - name: client
        image: a.example.test/glibc-dns-testing:1
        command: [sh, -c, "cat /var/run/secrets/kubernetes.io/serviceaccount/token >/tmp/first-token; exec tail -f /etc/passwd"]
        volumeMounts: [{name: scripts, mountPath: /scripts}]
---
# An aggregated API: Kubernetes' sample server, with an etcd of its own.
apiVersion: apps/v1
kind: Deployment
metadata: {name: wardle}
spec:
  selector: {matchLabels: {app: wardle}}
  template:
    metadata: {labels: {app: wardle}}
    spec:
      serviceAccountName: wardle
      terminationGracePeriodSeconds: 1
      volumes: [{name: tls, secret: {secretName: hook}}]
      containers:
      - {name: etcd, image: a.example.test/etcd:1, command: [etcd, --data-dir=/tmp/etcd]}
      - name: server
        image: a.example.test/sample-apiserver:1
        args:
        - --etcd-servers=http://127.0.0.1:2379
        - --tls-cert-file=/tls/tls.crt
        - --tls-private-key-file=/tls/tls.key
        - --enable-priority-and-fairness=false
        # Kubernetes 1.34 does not serve the version that this plugin reads.
        - --disable-admission-plugins=MutatingAdmissionPolicy
        volumeMounts: [{name: tls, mountPath: /tls}]
---
apiVersion: v1
kind: Service
metadata: {name: wardle}
spec: {selector: {app: wardle}, ports: [{port: 443}]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: wardle}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: wardle}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, namespace: shop, name: wardle}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: flunders, labels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}}
rules: [{apiGroups: [wardle.example.com], resources: [flunders], verbs: [list]}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1alpha1.wardle.example.com}
spec:
  group: wardle.example.com
  version: v1alpha1
  groupPriorityMinimum: 1000
  versionPriority: 15
  caBundle: CA_BUNDLE
  service: {namespace: shop, name: wardle}
