# Traefik as the default Ingress controller, on ports 80 and 443 of every node.
apiVersion: v1
kind: Namespace
metadata: {name: ingress}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: ingress}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ingress-traefik}
rules:
  - {apiGroups: [""], resources: [services, secrets, nodes], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: ingress-traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ingress-traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: ingress}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: traefik
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
spec: {controller: traefik.io/ingress-controller}
---
# Without a default certificate, Traefik generates an RSA key whenever an endpoint changes, which delays the change by seconds on a
# busy machine. It uses the Secret `default-certificate` if that exists when it starts.
apiVersion: v1
kind: ConfigMap
metadata: {name: traefik, namespace: ingress}
data:
  tls.yaml: |
    {{ if env "DEFAULT_CERTIFICATE" }}
    tls: {stores: {default: {defaultCertificate: {certFile: /tls/tls.crt, keyFile: /tls/tls.key}}}}
    {{ end }}
    http: {middlewares: {ping: {redirectRegex: {regex: /started$, replacement: /ping}}}}
---
# The route of the startup probe: without this Ingress, no pod of Traefik becomes ready. Traefik answers /ping before it has read the
# Ingresses, and until then answers all other requests with 404. The route is not on the public ports, and never reaches its backend.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: traefik-started
  namespace: ingress
  annotations:
    traefik.ingress.kubernetes.io/router.entrypoints: traefik
    traefik.ingress.kubernetes.io/router.middlewares: ping@file
spec:
  ingressClassName: traefik
  rules:
    - http: {paths: [{path: /started, pathType: Exact, backend: {service: {name: traefik, port: {name: web}}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: ingress}
spec:
  selector: {matchLabels: {app: traefik}}
  template:
    metadata: {labels: {app: traefik}}
    spec:
      serviceAccountName: traefik
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
           labelSelector: {matchLabels: {app: traefik}}, matchLabelKeys: [pod-template-hash]}
      volumes:
        - {name: config, configMap: {name: traefik}}
        - {name: tls, secret: {secretName: default-certificate, optional: true}}
      containers:
        - name: traefik
          image: traefik:v3.7.1
          args:
            - --entrypoints.web.address=:8000
            - --entrypoints.websecure.address=:8443
            - --entrypoints.websecure.http.tls=true
            - --providers.kubernetesingress.ingressendpoint.publishedservice=ingress/traefik
            - --providers.file.filename=/config/tls.yaml
            # By default, a dead pod can get requests for 2 s longer.
            - --providers.providersthrottleduration=200ms
            - --ping=true
            - --global.checknewversion=false
          env: [{name: DEFAULT_CERTIFICATE, valueFrom: {secretKeyRef: {name: default-certificate, key: tls.crt, optional: true}}}]
          volumeMounts: [{name: config, mountPath: /config}, {name: tls, mountPath: /tls}]
          # A pod that is to stop serves on until every node has learned of that.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          startupProbe: {httpGet: {path: /started, port: 8080}, periodSeconds: 1, failureThreshold: 300}
          readinessProbe: {httpGet: {path: /ping, port: 8080}}
          resources: {requests: {cpu: 50m, memory: 64Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata:
  name: traefik
  namespace: ingress
  # The startup probe's route must exist while this Service has no ready pod.
  annotations: {traefik.ingress.kubernetes.io/service.nativelb: "true"}
spec:
  type: LoadBalancer
  selector: {app: traefik}
  ports:
    - {name: web, port: 80, targetPort: 8000}
    - {name: websecure, port: 443, targetPort: 8443}
