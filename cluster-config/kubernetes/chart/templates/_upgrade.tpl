{{/* Refuses values that do not fit the data of a release. Takes the chart's context, and the data of the present ConfigMap. */}}
{{- define "meson.checkUpgrade" }}
  {{- $root := first . }}
  {{- $values := $root.Values }}
  {{- $files := last . }}
  {{- $config := get $files "cluster.toml" }}
  {{- $nodes := include "meson.nodes" $root | splitList " " }}
  {{- $guide := "see docs/operations/helm-growth.md" }}
  {{- $old := dict }}
  {{- range splitn "," 4 $files.founded }}
    {{- $_ := set $old (splitn "=" 2 .)._0 (splitn "=" 2 .)._1 }}
  {{- end }}

  {{- if ne $old.cluster (toString $values.cluster) }}
    {{- fail (printf "an upgrade cannot rename the cluster; keep cluster=%s" $old.cluster) }}
  {{- end }}

  {{- range $values.members }}
    {{- $start := printf "id = %d\naddr = " (int .id) }}
    {{- $addr := regexFind (print $start ".*") $config | trimPrefix $start }}
    {{- if and $addr (ne $addr (include "meson.addr" . | quote)) }}
      {{- fail (printf "the address of node %d cannot change; add `addr: %s` to its member" (int .id) $addr) }}
    {{- end }}
  {{- end }}
  {{- if lt (len $nodes) (atoi $old.coordinators) }}
    {{- fail (printf "an upgrade cannot remove coordinators; keep %s in this release" $old.coordinators) }}
  {{- end }}
  {{- if and (gt (len $nodes) (atoi $old.coordinators)) (not $values.join) }}
    {{- fail (printf "further coordinators must not begin a new cluster; set join=true, and %s" $guide) }}
  {{- end }}
  {{- range $index := until (atoi $old.coordinators) }}
    {{- $pod := add1 $index }}
    {{- $node := get $files (printf "meson-%d.toml" $pod) | regexFind "[0-9]+" | default (toString $pod) }}
    {{- range $values.members }}
      {{- if and (eq (toJson .id) $node) (ne (index $nodes $index) $node) }}
        {{- fail (printf "the Pod meson-%d has the data of node %s; set region=%s, and keep the order of its members" $pod $node .region) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and $files.region (not $values.members) }}
    {{- fail (printf "this release is the region %s of a cluster; keep region and members" $files.region) }}
  {{- end }}
  {{- range $values.pools }}
    {{- if and (not $files.region) (eq .name "default") (ne .region $values.region) }}
      {{- fail (printf "the pool default has its Pods in this namespace; set its region to %s" $values.region) }}
    {{- end }}
  {{- end }}

  {{- $shards := regexFind "(?m)^shards = [0-9]+" $config | trimPrefix "shards = " }}
  {{- if ne $shards ($values.groups | default (list (dict "shards" 8)) | first | pluck "shards" | first | toJson) }}
    {{- fail (printf "the first group cannot change its size; begin groups with { replication: global, shards: %s }" $shards) }}
  {{- end }}

  {{- if ne $old.ownSecrets (toString $values.ownSecrets) }}
    {{- if not $values.ownSecrets }}
      {{- fail "the chart cannot take over your Secrets; keep ownSecrets=true" }}
    {{- end }}
    {{- if not (hasKey ((lookup "v1" "Secret" $root.Release.Namespace "meson-certificates").data | default dict) "intermediate.pem") }}
      {{- fail (printf "ownSecrets=true needs your authority in the Secret meson-certificates; add it first, and %s" $guide) }}
    {{- end }}
  {{- end }}

  {{- $url := get $old "store.url" }}
  {{- if and $url (ne $url (toString $values.store.mistyped)) (not (contains (printf "\nurl = %q" $values.store.url) $config)) }}
    {{- fail (printf "an upgrade cannot move the files to another store; keep store.url=%s. If it never got a file, set store.mistyped=%s" $url $url) }}
  {{- end }}
  {{- $began := or (not $url) (hasKey $files "volume.toml") }}
  {{- if and $values.store.url (ne $began (not (empty $values.store.beganOnVolume))) }}
    {{- fail (printf "the coordinators would not find their data on the volumes; set store.beganOnVolume=%t, and %s" $began $guide) }}
  {{- end }}
{{- end }}

{{/* The commands that delete what `helm uninstall` keeps. */}}
{{- define "meson.discard" -}}
kubectl -n {{ .Release.Namespace }} delete pvc -l app=meson && kubectl -n {{ .Release.Namespace }} delete --ignore-not-found configmap/meson-config
{{- if not .Values.ownSecrets }} secret/meson-certificates secret/meson-secret{{ end }}
{{- end }}
