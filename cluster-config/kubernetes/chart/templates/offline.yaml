{{- if (.Values.offline).command }}
{{- $pod := int .Values.offline.pod }}
{{- if or (lt $pod 1) (gt $pod (include "meson.count" . | int)) }}
  {{- fail "set offline.pod to the number of a Pod, like 1 for meson-1" }}
{{- end }}
{{- $node := index (include "meson.nodes" . | splitList " ") (sub $pod 1) }}
{{- if .Values.offline.backups }}
# The StatefulSet finds its claims by their names.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data-meson-{{ $pod }}, namespace: {{ quote .Release.Namespace }}, labels: { app: meson } }
spec:
  {{- include "meson.claim" . | nindent 2 }}
---
{{- end }}
apiVersion: v1
kind: Pod
metadata:
  name: meson-offline
  namespace: {{ quote .Release.Namespace }}
  labels: { app: meson, apps.kubernetes.io/pod-index: {{ quote $pod }} }
spec:
  restartPolicy: Never
  # Other coordinators reach it at the address of the stopped one.
  hostname: meson-{{ $pod }}
  subdomain: coordinators
  serviceAccountName: meson
  {{- include "meson.pod" . | nindent 2 }}
  containers:
    - name: mesond
      {{- include "meson.container" . | nindent 6 }}
      command: {{ printf "/mesond %s --config /config/cluster.toml --node %s" .Values.offline.command $node | splitList " " | compact | toJson }}
      env: [{ name: MESON_NODE, value: {{ quote $pod }} }]
      {{- with .Values.store.secret }}
      envFrom: [{ secretRef: { name: {{ quote . }} } }]
      {{- end }}
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        {{- include "meson.mounts" . | trim | nindent 8 }}
        {{- if .Values.offline.backups }}
        - { name: backups, mountPath: /backups, readOnly: true }
        {{- end }}
  volumes:
    {{- include "meson.volumes" . | nindent 4 }}
    - { name: data, persistentVolumeClaim: { claimName: data-meson-{{ $pod }} } }
    {{- with .Values.offline.backups }}
    - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }}, readOnly: true } }
    {{- end }}
{{- end }}
