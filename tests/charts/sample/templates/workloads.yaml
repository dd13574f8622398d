{{- range index .Values.workloads .Release.Name }}
{{- $labels := dict "app.kubernetes.io/name" $.Release.Name "app.kubernetes.io/component" .name }}
---
apiVersion: apps/v1
kind: {{ .kind }}
metadata:
  name: {{ $.Release.Name }}-{{ .name }}
  labels: {{ toJson $labels }}
spec:
  {{- with .replicas }}
  replicas: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ merge (dict) $labels (dig .values "podLabels" (dict) $.Values.AsMap) | toJson }}
    spec:
      containers:
        - {name: main, image: "{{ $.Release.Name }}:1"}
      # Each live node gets a replica of Redis, so the node that the test kills has one.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{ toJson $labels }}
  {{- if eq .kind "StatefulSet" }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
        {{- with $.Values.global.defaultStorageClass }}
        storageClassName: {{ . }}
        {{- end }}
  {{- end }}
{{- end }}
