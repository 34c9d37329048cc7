{{/* The names of the HTTP API, as a list in JSON. */}}
{{- define "meson.names" -}}
{{ concat (list "meson" (printf "meson.%s" .Release.Namespace) (printf "meson.%s.svc" .Release.Namespace)) .Values.names | toJson }}
{{- end }}

{{/* The parts of a Pod that runs Meson's image. */}}
{{- define "meson.pod" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  fsGroup: 65534
  seccompProfile: { type: RuntimeDefault }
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
