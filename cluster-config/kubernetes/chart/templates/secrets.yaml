{{- if not .Values.ownSecrets }}
{{- $namespace := .Release.Namespace }}
{{- $secret := (lookup "v1" "Secret" $namespace "meson-secret").data | default (dict "secret" (randAlphaNum 64 | sha256sum | b64enc)) }}
{{- $certificates := (lookup "v1" "Secret" $namespace "meson-certificates").data }}
{{- if not $certificates }}
  {{- $days := 3650 }}
  {{- $authority := genCA (printf "Meson cluster %s" .Values.cluster) $days }}
  {{- $names := concat (include "meson.names" . | fromJsonArray) (list "localhost" (printf "*.coordinators.%s.svc" $namespace)) }}
  {{- $http := genSignedCert "meson" (list "127.0.0.1") $names $days $authority }}
  {{- $certificates = dict "ca.pem" (b64enc $authority.Cert) "http.pem" (b64enc $http.Cert) "http.key" (b64enc $http.Key) }}
  {{- range until (int .Values.coordinators) }}
    {{- $name := printf "node-%d.%s.meson" (add1 .) $.Values.cluster }}
    {{- $node := genSignedCert $name nil (list $name) $days $authority }}
    {{- $_ := set $certificates (printf "node-%d.pem" (add1 .)) (b64enc $node.Cert) }}
    {{- $_ := set $certificates (printf "node-%d.key" (add1 .)) (b64enc $node.Key) }}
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
