{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ merge (dict) .Values.serviceMonitor.labels (include "cairn.labels" . | fromYaml) | toJson }}
spec:
  # The headless service also lists the nodes that are not ready.
  selector:
    matchLabels:
      app.kubernetes.io/name: cairn
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      path: /metrics
      scheme: https
      interval: {{ toJson .Values.serviceMonitor.interval }}
      tlsConfig:
        serverName: {{ .Release.Name | quote }}
        ca:
          secret: { name: {{ toJson .Values.tls.secret }}, key: ca.crt }
      authorization:
        credentials: { name: {{ toJson .Values.tls.secret }}, key: metrics.token }
      relabelings:
        - { action: replace, targetLabel: job, replacement: cairn }
        # A pod keeps its name when it restarts, but not its address.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
