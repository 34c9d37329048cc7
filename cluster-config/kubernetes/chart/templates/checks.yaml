{{- $count := ternary .Values.coordinators (include "meson.count" .) (empty .Values.members) | int }}
{{- $namespace := .Release.Namespace }}
{{- if not (or .Values.members (has $count (list 1 3 5))) }}
  {{- fail "coordinators must be 1, 3 or 5" }}
{{- end }}
{{- if and (gt $count 1) (not .Values.store.url) }}
  {{- fail "several coordinators need a bucket; set store.url, or coordinators=1 for a trial" }}
{{- end }}
{{- $nodes := include "meson.nodes" . | splitList " " }}
{{- if or (ne (len $nodes) $count) (ne (len (uniq $nodes)) $count) (not (regexMatch "^([1-9][0-9]* ?)+$" (join " " $nodes))) }}
  {{- fail (printf "nodes must be %d different numbers above 0, one for each coordinator" $count) }}
{{- end }}
{{- if and .Values.nodes (ne (join " " .Values.nodes) (join " " $nodes)) }}
  {{- fail "members has the node numbers of this release; change them there, and set nodes=null" }}
{{- end }}
{{- if not (has (toString .Values.running) (concat (list "all" "none" "<nil>") (seq $count | splitList " "))) }}
  {{- fail "running must be all, none, or the number of a Pod" }}
{{- end }}
{{- /* A release that has such an account must stay able to upgrade. Its health names the danger. */}}
{{- $account := `(?m)^[^#\n]*\bspark_account["']?\s*=` }}
{{- $present := dig "data" "cluster.toml" "" (lookup "v1" "ConfigMap" $namespace "meson-config") }}
{{- if and (regexMatch $account (include "meson.settings" .)) (not .Values.stepNamespace) (not (regexMatch $account $present)) }}
  {{- fail "with spark_account, a step could read the cluster's secret in this namespace; create another one for the steps and that account, and set stepNamespace" }}
{{- end }}
{{- with lookup "v1" "ConfigMap" $namespace "meson-config" }}
  {{- $founded := printf "cluster=%s,coordinators=%d,ownSecrets=%v,store.url=%s" $.Values.cluster $count $.Values.ownSecrets $.Values.store.url }}
  {{- if and $.Release.IsInstall .data.founded (ne .data.founded $founded) }}
    {{- fail (printf "an earlier release has left its data; to continue it, install with %s, and then upgrade. To discard it: %s" .data.founded (include "meson.discard" $)) }}
  {{- end }}
  {{- if .data.founded }}
    {{- include "meson.checkUpgrade" (list $ .data) }}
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
  {{- range empty .Values.stepNamespace | ternary list .Values.pullSecrets }}
    {{- if not (lookup "v1" "Secret" $.Values.stepNamespace .) }}
      {{- fail (printf "the namespace %s has no Secret %s; create it first" $.Values.stepNamespace .) }}
    {{- end }}
  {{- end }}
{{- end }}
