# Two accounts with the least rights that work. A Role covers objects. Keys need a ClusterRole.
apiVersion: v1
kind: Namespace
metadata: {name: fleet}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: fleet}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: controller, namespace: fleet}
rules:
- {apiGroups: [fleet.example.com], resources: [fleets], verbs: [get, watch]}
- {apiGroups: [fleet.example.com], resources: [fleets/status], verbs: [patch]}
- {apiGroups: [fleet.example.com], resources: [machines], verbs: [create, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: controller, namespace: fleet}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: fleet}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: fleet-controller}
rules:
- {nonResourceURLs: ["/fleet/controller/*", /fleet/used], verbs: [read-keys, write-keys]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: fleet-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fleet-controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: fleet}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: worker, namespace: fleet}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: worker, namespace: fleet}
rules:
- {apiGroups: [fleet.example.com], resources: [machines], verbs: [get, watch]}
- {apiGroups: [fleet.example.com], resources: [machines/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: worker, namespace: fleet}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: worker}
subjects: [{kind: ServiceAccount, name: worker, namespace: fleet}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: fleet-worker}
rules:
- {nonResourceURLs: ["/fleet/machines/*"], verbs: [read-keys, write-keys]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: fleet-worker}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fleet-worker}
subjects: [{kind: ServiceAccount, name: worker, namespace: fleet}]
