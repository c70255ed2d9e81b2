# A range with three replicas needs two of them, so pods are evicted one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "cairn.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "cairn.labels" . }}
