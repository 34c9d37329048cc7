{{- if not .Values.ownSecrets }}
{{- $namespace := .Release.Namespace }}
{{- $secret := (lookup "v1" "Secret" $namespace "meson-secret").data | default (dict "secret" (randAlphaNum 64 | sha256sum | b64enc)) }}
{{- $certificates := (lookup "v1" "Secret" $namespace "meson-certificates").data | default dict }}
{{- $new := list }}
{{- range include "meson.nodes" . | splitList " " }}
  {{- if not (hasKey $certificates (printf "node-%s.pem" .)) }}
    {{- $new = append $new . }}
  {{- end }}
{{- end }}
{{- if $new }}
  {{- $days := 3650 }}
  {{- /* The key of an authority is not kept, so later nodes get a further one. Clients and steps need only the first. */}}
  {{- $authority := genCA (printf "Meson cluster %s, node %s" .Values.cluster (first $new)) $days }}
  {{- if not $certificates }}
    {{- $names := concat (include "meson.names" . | fromJsonArray) (list "localhost" (printf "*.coordinators.%s.svc" $namespace)) }}
    {{- $http := genSignedCert "meson" (list "127.0.0.1") $names $days $authority }}
    {{- $certificates = dict "http.pem" (b64enc $http.Cert) "http.key" (b64enc $http.Key) }}
  {{- end }}
  {{- $_ := set $certificates "ca.pem" (print (get $certificates "ca.pem" | b64dec) $authority.Cert | b64enc) }}
  {{- range $new }}
    {{- $name := printf "node-%s.%s.meson" . $.Values.cluster }}
    {{- $node := genSignedCert $name nil (list $name) $days $authority }}
    {{- $_ := set $certificates (printf "node-%s.pem" .) (b64enc $node.Cert) }}
    {{- $_ := set $certificates (printf "node-%s.key" .) (b64enc $node.Key) }}
  {{- end }}
{{- end }}
{{- range $name, $data := dict "meson-secret" $secret "meson-certificates" $certificates }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  # The volumes outlive the release, and their data needs the secret.
  annotations: { helm.sh/resource-policy: keep }
data: {{ toJson $data }}
{{- end }}
{{- end }}
