apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: fleets.fleet.example.com}
spec:
  group: fleet.example.com
  scope: Namespaced
  names: {plural: fleets, kind: Fleet}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}
    schema:
      openAPIV3Schema:
        type: object
        required: [spec]
        properties:
          spec: {type: object, required: [size], properties: {size: {type: integer, minimum: 0}}}
          status: {type: object, properties: {size: {type: integer}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: machines.fleet.example.com}
spec:
  group: fleet.example.com
  scope: Namespaced
  names: {plural: machines, kind: Machine}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns: [{name: Worker, type: string, jsonPath: .status.worker}]
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: {type: object, properties: {worker: {type: string}}}
---
# A Fleet that still has Machines would take its share of the pool with it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: fleet-is-empty}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [fleet.example.com], apiVersions: [v1], resources: [fleets], operations: [DELETE]}]
  validations:
  - expression: has(namespaceObject.metadata.deletionTimestamp) || oldObject.?status.?size.orValue(0) + oldObject.spec.size == 0
    message: scale the Fleet to 0 first
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: fleet-is-empty}
spec: {policyName: fleet-is-empty, validationActions: [Deny]}
