{{/* The labels of the nodes' pods, as a flow mapping. Backup pods do not have them. */}}
{{- define "cairn.labels" -}}
{ app.kubernetes.io/name: cairn, app.kubernetes.io/instance: {{ .Release.Name | quote }} }
{{- end }}

{{- define "cairn.backupLabels" -}}
{ app.kubernetes.io/name: cairn-backup, app.kubernetes.io/instance: {{ .Release.Name | quote }} }
{{- end }}

{{/* The domain below which each pod has its name. */}}
{{- define "cairn.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* One argument of a container, taken literally: Kubernetes would expand $(NAME) in it. */}}
{{- define "cairn.literal" -}}
{{ replace "$" "$$" . | toJson }}
{{- end }}

{{/* The settings that the pods of nodes and of backups share. */}}
{{- define "cairn.pod" -}}
enableServiceLinks: false # Variables whose names start with CAIRN_ are settings.
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.placement.nodeSelector }}
tolerations: {{ toJson .Values.placement.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "cairn.container" -}}
image: {{ toJson .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
