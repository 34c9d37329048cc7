{{/* Fails unless a value is a map with only the known keys. Takes its place, the value, and the keys. */}}
{{- define "meson.checkKeys" }}
  {{- $known := slice . 2 }}
  {{- if not (kindIs "map" (index . 1)) }}
    {{- fail (printf "%s must be a map; its keys are %s" (first .) (join ", " $known)) }}
  {{- end }}
  {{- range $key, $_ := index . 1 }}
    {{- if not (has $key $known) }}
      {{- fail (printf "%s has the unknown key %s; use %s" (first $) $key (join ", " $known)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes a place and its value. */}}
{{- define "meson.checkNumber" }}
  {{- if not (regexMatch "^[1-9][0-9]*$" (toJson (last .))) }}
    {{- fail (printf "set %s to a whole number above 0, without quotes" (first .)) }}
  {{- end }}
{{- end }}

{{/* Takes a place, its value, and the regions of the members. */}}
{{- define "meson.checkRegion" }}
  {{- if not (has (index . 1) (last .)) }}
    {{- fail (printf "%s must be the region of a member; use one of: %s" (first .) (last . | uniq | join ", ")) }}
  {{- end }}
{{- end }}

{{/* Refuses members, groups, pools, stores and timing with which the Pods could not work. Takes the values. */}}
{{- define "meson.checkShape" }}
  {{- range $name, $kind := dict "members" "slice" "groups" "slice" "pools" "slice" "stores" "map" }}
    {{- if and (get $ $name) (not (kindIs $kind (get $ $name))) }}
      {{- fail (printf "%s must be a %s; see regions.yaml next to the chart" $name (replace "slice" "list" $kind)) }}
    {{- end }}
  {{- end }}

  {{- $ids := list }}
  {{- $hosts := list }}
  {{- $regions := list }}
  {{- range $index, $_ := .members }}
    {{- $place := printf "members[%d]" $index }}
    {{- include "meson.checkKeys" (list $place . "id" "region" "host" "addr" "annotations") }}
    {{- include "meson.checkNumber" (list (print $place ".id") .id) }}
    {{- if not (regexMatch `^"[\w-]+"$` (toJson .region)) }}
      {{- fail (printf "set %s.region to a name of letters, digits, _ and -" $place) }}
    {{- end }}
    {{- if not (regexMatch `^"[A-Za-z0-9.-]+"$` (toJson .host)) }}
      {{- fail (printf "set %s.host to a DNS name or an IPv4 address that all regions reach, without a port" $place) }}
    {{- end }}
    {{- if and .addr (not (regexMatch `^"[A-Za-z0-9.-]+:7071"$` (toJson .addr))) }}
      {{- fail (printf "set %s.addr to the address in `mesonctl cluster shape`, or remove it for a new member" $place) }}
    {{- end }}
    {{- if or (has (int .id) $ids) (has .host $hosts) }}
      {{- fail (printf "%s repeats the id or the host of another member; give each its own" $place) }}
    {{- end }}
    {{- $ids = append $ids (int .id) }}
    {{- $hosts = append $hosts .host }}
    {{- $regions = append $regions .region }}
  {{- end }}

  {{- if .members }}
    {{- include "meson.checkRegion" (list "region" .region $regions) }}
    {{- if not .ownSecrets }}
      {{- fail "all regions need the same authority and secret; create them as in docs/operations/helm-growth.md, and set ownSecrets=true" }}
    {{- end }}
    {{- if not .store.url }}
      {{- fail "several regions need a bucket; set store.url to the same one in all releases" }}
    {{- end }}
    {{- if not .pools }}
      {{- fail (printf "members need pools; add at least { name: default, region: %s }" .region) }}
    {{- end }}
    {{- if regexMatch `(?m)^\s*kind\s*=\s*.kubernetes` (print .pool "\n" .config) }}
      {{- fail "a Kubernetes pool in config or pool could start its Pods in any region; move it to pools" }}
    {{- end }}
    {{- include "meson.checkKeys" (list "expose" (.expose | default dict) "type" "annotations") }}
    {{- if not (has ((.expose).type | default "LoadBalancer") (list "LoadBalancer" "ClusterIP")) }}
      {{- fail "expose.type must be LoadBalancer or ClusterIP" }}
    {{- end }}
  {{- else if or .region .pools .stores }}
    {{- fail "region, pools and stores need members; list the coordinators of all regions there" }}
  {{- end }}

  {{- $homes := list }}
  {{- range $index, $_ := .groups }}
    {{- $place := printf "groups[%d]" $index }}
    {{- include "meson.checkKeys" (list $place . "home" "replication" "shards" "replicas" "witnesses") }}
    {{- include "meson.checkNumber" (list (print $place ".shards") .shards) }}
    {{- if not (has .replication (list "global" (ternary "global" "regional" (eq $index 0)))) }}
      {{- fail (printf "set %s.replication to global or regional; the first group must be global" $place) }}
    {{- end }}
    {{- $isRegional := eq .replication "regional" }}
    {{- if or .home $isRegional }}
      {{- include "meson.checkRegion" (list (print $place ".home") .home ($regions | default (list "local"))) }}
    {{- end }}
    {{- if and (hasKey . "witnesses") (not (and $isRegional (kindIs "slice" .witnesses))) }}
      {{- fail (printf "%s.witnesses must be a list, and only a regional group has it" $place) }}
    {{- end }}
    {{- range .witnesses }}
      {{- if not (has (toJson .) (toStrings $ids)) }}
        {{- fail (printf "%s.witnesses has %s; use the ids of members" $place (toJson .)) }}
      {{- end }}
    {{- end }}
    {{- if hasKey . "replicas" }}
      {{- include "meson.checkNumber" (list (print $place ".replicas") .replicas) }}
    {{- end }}
    {{- $homes = append $homes .home }}
  {{- end }}

  {{- $names := list }}
  {{- range $index, $_ := .pools }}
    {{- $place := printf "pools[%d]" $index }}
    {{- include "meson.checkKeys" (list $place . "name" "region" "settings") }}
    {{- if or (has .name $names) (not (regexMatch `^"[\w.-]+"$` (toJson .name))) }}
      {{- fail (printf "set %s.name to a unique name of letters, digits, _, - and ." $place) }}
    {{- end }}
    {{- include "meson.checkRegion" (list (print $place ".region") .region $regions) }}
    {{- if not (has .region $homes) }}
      {{- fail (printf "the broker of pool %s must run in its region; add { home: %s, replication: regional, shards: 4 } to groups" .name .region) }}
    {{- end }}
    {{- if not (kindIs "string" (.settings | default "")) }}
      {{- fail (printf "%s.settings must be a string with TOML, like the value pool" $place) }}
    {{- end }}
    {{- $names = append $names .name }}
  {{- end }}
  {{- if and $names (not (has "default" $names)) (not .join) }}
    {{- fail "a new cluster needs a pool named default; rename one, or set join=true if the cluster has retired that pool" }}
  {{- end }}

  {{- $buckets := list }}
  {{- range $region, $_ := .stores }}
    {{- $place := print "stores." $region }}
    {{- include "meson.checkKeys" (list $place . "url" "options") }}
    {{- include "meson.checkRegion" (list $place $region $regions) }}
    {{- if or (has . $buckets) (not (regexMatch "^(s3|gs|az)://." (toString .url))) }}
      {{- fail (printf "set %s.url to a bucket of its own, like s3://bucket/prefix" $place) }}
    {{- end }}
    {{- $buckets = append $buckets . }}
  {{- end }}

  {{- with .timing }}
    {{- $keys := list "heartbeat_ms" "election_min_ms" "election_max_ms" }}
    {{- include "meson.checkKeys" (concat (list "timing" .) $keys) }}
    {{- range $keys }}
      {{- include "meson.checkNumber" (list (print "timing." .) (get $.timing .)) }}
    {{- end }}
    {{- if or (gt (mul 2 .heartbeat_ms) (int .election_min_ms)) (ge (int .election_min_ms) (int .election_max_ms)) }}
      {{- fail "set timing.election_min_ms to at least twice heartbeat_ms, and below election_max_ms" }}
    {{- end }}
  {{- end }}
{{- end }}
