{{- $namespace := .Release.Namespace -}}
{{- $count := include "meson.count" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: meson-config
  namespace: {{ quote $namespace }}
  # The volumes outlive the release, and the next installation must fit their data.
  annotations: { helm.sh/resource-policy: keep }
data:
  founded: cluster={{ .Values.cluster }},coordinators={{ $count }},ownSecrets={{ .Values.ownSecrets }},store.url={{ .Values.store.url }}
  {{- with .Values.region }}
  region: {{ quote . }}
  {{- end }}
  test.star: |
    workflow(name = "helm_test", flow = command(name = "greet", run = "echo hello"))
  pod.yaml: |
    {{- toYaml .Values.podTemplate | nindent 4 }}
  cluster.toml: |
    [node]
    {{- include "meson.settings" . }}
  {{- if or .Values.nodes .Values.members }}
  {{- range $index, $node := include "meson.nodes" . | splitList " " }}
  meson-{{ add1 $index }}.toml: |
    [node]
    id = {{ $node }}
    {{- include "meson.settings" $ }}
  {{- end }}
  {{- end }}
  {{- if and .Values.store.url .Values.store.beganOnVolume }}
  # Only for `mesond copy-store`, which needs a region for the store on the volume.
  volume.toml: |
    node = { id = 1, cluster = {{ quote .Values.cluster }}, data = "/data", secret = "/secret/secret", region = "volume" }
    http.listen = "127.0.0.1:7070"

    [store]
    {{- include "meson.store" .Values.store }}
    volume.url = "file:///store"
    {{- include "meson.pool" (list . (dict "name" "default")) }}
  {{- end }}

{{- define "meson.settings" }}
    {{- $namespace := .Release.Namespace }}
    cluster = {{ quote .Values.cluster }}
    data = "/data"
    secret = "/secret/secret"
    {{- if not .Values.groups }}
    shards = 8
    {{- end }}

    [http]
    {{- if .Values.ownSecrets }}
    tls = { names = {{ include "meson.names" . }} }
    {{- else }}
    tls = { certificate = "/certificates/http.pem", key = "/certificates/http.key", ca = "/certificates/ca.pem" }
    {{- end }}
    {{- if .Values.members }}
    listen = "0.0.0.0:7070"
    {{- else }}
    advertise = ["https://meson.{{ $namespace }}.svc:7070"]
    {{- end }}

    [cluster]
    certificates = "/certificates"
    {{- if eq (toString .Values.repair) "false" }}
    repair = false
    {{- end }}
    {{- if .Values.join }}
    join = true
    {{- end }}
    {{- range $name, $value := .Values.timing }}
    timing.{{ $name }} = {{ toJson $value }}
    {{- end }}
    {{- if .Values.members }}
    {{- include "meson.members" . }}
    {{- else }}
    {{- range $index, $node := include "meson.nodes" . | splitList " " }}

    [[cluster.member]]
    id = {{ $node }}
    addr = "meson-{{ add1 $index }}.coordinators.{{ $namespace }}.svc:7071"
    http = "https://meson-{{ add1 $index }}.coordinators.{{ $namespace }}.svc:7070"
    {{- end }}
    {{- end }}
    {{- range .Values.groups }}

    [[cluster.group]]
    {{- range $name, $value := . }}
    {{ $name }} = {{ toJson $value }}
    {{- end }}
    {{- end }}

    [store]
    {{- include "meson.store" .Values.store }}
    {{- range $region, $store := .Values.stores }}

    [store.{{ $region }}]
    {{- $isDefault := and (eq .url $.Values.store.url) (not .options) }}
    {{- include "meson.store" (ternary $.Values.store $store $isDefault) }}
    {{- end }}
    {{- range .Values.pools }}
    {{- include "meson.pool" (list $ .) }}
    {{- hasKey . "settings" | ternary .settings $.Values.pool | default "" | trim | nindent 4 }}
    {{- else }}
    {{- include "meson.pool" (list . (dict "name" "default")) }}
    {{- end }}
    {{- printf "%s\n%s" (empty .Values.pools | ternary .Values.pool "") .Values.config | trim | nindent 4 }}
{{- end }}

{{- /* The end of [cluster] with several regions. A node dials the Pods of its own release, and the hosts of the others. */}}
{{- define "meson.members" }}
    listen = "0.0.0.0:7071"
    {{- $pod := 0 }}
    {{- range .Values.members }}
    {{- $route := print .host ":7071" }}
    {{- if eq .region $.Values.region }}
    {{- $pod = add1 $pod }}
    {{- $route = printf "meson-%d.coordinators.%s.svc:7071" $pod $.Release.Namespace }}
    {{- end }}
    {{- if ne $route (include "meson.addr" .) }}
    routes.{{ int .id }} = {{ quote $route }}
    {{- end }}
    {{- end }}
    {{- range .Values.members }}

    [[cluster.member]]
    id = {{ int .id }}
    addr = {{ include "meson.addr" . | quote }}
    http = "https://{{ .host }}:7070"
    region = {{ quote .region }}
    {{- end }}
{{- end }}

{{- define "meson.store" }}
    url = {{ .url | default "file:///store" | quote }}
    {{- range $name, $value := .options }}
    options.{{ $name }} = {{ quote $value }}
    {{- end }}
{{- end }}

{{- /* Takes the chart's context, and an entry of `pools`. */}}
{{- define "meson.pool" }}
    {{- $values := (first .).Values }}

    [[pool]]
    name = {{ quote (last .).name }}
    kind = "kubernetes"
    {{- with (last .).region }}
    region = {{ quote . }}
    {{- if ne . $values.region }}
    # This file does not exist. With the account of its Pod, a broker would start the steps in the wrong region.
    kubeconfig = "/only-in-region-{{ . }}"
    {{- end }}
    {{- end }}
    namespace = {{ $values.stepNamespace | default (first .).Release.Namespace | quote }}
    image = {{ required "set stepImage to an image with the programs of your steps, like python:3.13" $values.stepImage | quote }}
    executor.image = {{ quote $values.image }}
    pull_secrets = {{ toJson $values.pullSecrets }}
    pod_template = "pod.yaml"
{{- end }}
