{{- $count := int .Values.coordinators }}
{{- $namespace := .Release.Namespace }}
{{- if not (has $count (list 1 3 5)) }}
  {{- fail "coordinators must be 1, 3 or 5" }}
{{- end }}
{{- if and (gt $count 1) (not .Values.store.url) }}
  {{- fail "several coordinators need a bucket; set store.url, or coordinators=1 for a trial" }}
{{- end }}
{{- with lookup "v1" "ConfigMap" $namespace "meson-config" }}
  {{- if and .data.founded (ne .data.founded (printf "cluster=%s,coordinators=%d,ownSecrets=%t,store.url=%s" $.Values.cluster $count $.Values.ownSecrets $.Values.store.url)) }}
    {{- fail (printf "an upgrade cannot change these values; keep %s" .data.founded) }}
  {{- end }}
{{- end }}
{{- /* Each namespace has this ConfigMap. Without a cluster, `lookup` finds nothing. */}}
{{- if lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt" }}
  {{- $own := ternary (list "meson-certificates" "meson-secret") list .Values.ownSecrets }}
  {{- range concat $own .Values.pullSecrets (list .Values.store.secret) | compact }}
    {{- if not (lookup "v1" "Secret" $namespace .) }}
      {{- fail (printf "the namespace %s has no Secret %s; create it first" $namespace .) }}
    {{- end }}
  {{- end }}
{{- end }}
