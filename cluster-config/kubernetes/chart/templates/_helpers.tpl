{{/* The names of the HTTP API, as a list in JSON. */}}
{{- define "meson.names" -}}
{{- $names := concat (list "meson" (printf "meson.%s" .Release.Namespace) (printf "meson.%s.svc" .Release.Namespace)) .Values.names }}
{{- /* A member from before the regions has its former URL until the new shape is applied. */}}
{{- range .Values.members }}
  {{- with .addr }}
    {{- $names = append $names (trimSuffix ":7071" .) }}
  {{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* The parts of a Pod that runs Meson's image. */}}
{{- define "meson.pod" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  fsGroup: 65534
  seccompProfile: { type: RuntimeDefault }
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "meson.container" -}}
image: {{ required "set image to the image from `cargo xtask image`" .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The node numbers in the order of the Pods, with spaces between them. Helm renders checks.yaml last, so this checks the shape. */}}
{{- define "meson.nodes" -}}
{{- include "meson.checkShape" .Values }}
{{- $own := list }}
{{- range .Values.members }}
  {{- if eq .region $.Values.region }}
    {{- $own = append $own (int .id) }}
  {{- end }}
{{- end }}
{{- $own | default .Values.nodes | default (untilStep 1 (int (add1 .Values.coordinators)) 1) | join " " }}
{{- end }}

{{/* The number of coordinators in this release. */}}
{{- define "meson.count" -}}
{{ include "meson.nodes" . | splitList " " | len }}
{{- end }}

{{/* The address of an entry of `members` in the shape of the cluster. */}}
{{- define "meson.addr" -}}
{{ .addr | default (print .host ":7071") }}
{{- end }}

{{/* The files of a coordinator. The variable MESON_NODE must be the number of its Pod. */}}
{{- define "meson.mounts" -}}
{{- if and .Values.store.url (not .Values.store.beganOnVolume) }}
- { name: data, mountPath: /data }
{{- else }}
- { name: data, mountPath: /data, subPath: data }
- { name: data, mountPath: /store, subPath: store }
{{- end }}
- { name: config, mountPath: /config }
- { name: certificates, mountPath: /certificates{{ if not .Values.ownSecrets }}, subPathExpr: node-$(MESON_NODE){{ end }} }
- { name: secret, mountPath: /secret }
{{- end }}

{{- define "meson.volumes" -}}
- { name: config, configMap: { name: meson-config } }
- name: certificates
  secret:
    secretName: meson-certificates
    {{- if not .Values.ownSecrets }}
    items:
      {{- range $index, $node := include "meson.nodes" . | splitList " " }}
      {{- range list "ca.pem" "http.pem" "http.key" "node.pem" "node.key" }}
      - { key: {{ replace "node" (print "node-" $node) . }}, path: node-{{ add1 $index }}/{{ . }} }
      {{- end }}
      {{- end }}
    {{- end }}
- { name: secret, secret: { secretName: meson-secret } }
{{- end }}

{{- define "meson.claim" -}}
accessModes: [ReadWriteOnce]
resources: { requests: { storage: {{ .Values.volume.size }} } }
{{- with .Values.volume.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
