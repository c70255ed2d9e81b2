{{- if .Values.networkPolicy.enabled }}
# A barrier in front of TLS and passwords. It takes effect only where the network enforces such policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "cairn.labels" . }}
spec:
  podSelector:
    matchLabels: {{ include "cairn.labels" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "cairn.labels" . }}
    {{- if .Values.backup.enabled }}
    - from:
        - podSelector:
            matchLabels: {{ include "cairn.backupLabels" . }}
      ports: [{ port: sql }]
    {{- end }}
    {{- /* A rule with an empty list would admit all peers. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports: [{ port: sql }]
    {{- end }}
    {{- with .Values.networkPolicy.monitors }}
    - from: {{ toJson . }}
      ports: [{ port: http }]
    {{- end }}
{{- end }}
