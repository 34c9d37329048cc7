{{- $namespace := .Release.Namespace -}}
{{- $count := int .Values.coordinators -}}
apiVersion: v1
kind: ConfigMap
metadata: { name: meson-config, namespace: {{ quote $namespace }} }
data:
  founded: cluster={{ .Values.cluster }},coordinators={{ $count }},ownSecrets={{ .Values.ownSecrets }},store.url={{ .Values.store.url }}
  test.star: |
    workflow(name = "helm_test", flow = command(name = "greet", run = "echo hello"))
  pod.yaml: |
    {{- toYaml .Values.podTemplate | nindent 4 }}
  cluster.toml: |
    [node]
    cluster = {{ quote .Values.cluster }}
    data = "/data"
    secret = "/secret/secret"
    shards = 8

    [http]
    {{- if .Values.ownSecrets }}
    tls = { names = {{ include "meson.names" . }} }
    {{- else }}
    tls = { certificate = "/certificates/http.pem", key = "/certificates/http.key", ca = "/certificates/ca.pem" }
    {{- end }}
    advertise = ["https://meson.{{ $namespace }}.svc:7070"]

    [cluster]
    certificates = "/certificates"
    {{- range until $count }}

    [[cluster.member]]
    id = {{ add1 . }}
    addr = "meson-{{ add1 . }}.coordinators.{{ $namespace }}.svc:7071"
    http = "https://meson-{{ add1 . }}.coordinators.{{ $namespace }}.svc:7070"
    {{- end }}

    [store]
    url = {{ .Values.store.url | default "file:///store" | quote }}
    {{- range $name, $value := .Values.store.options }}
    options.{{ $name }} = {{ quote $value }}
    {{- end }}

    [[pool]]
    name = "default"
    kind = "kubernetes"
    namespace = {{ quote $namespace }}
    image = {{ required "set stepImage to an image with the programs of your steps, like python:3.13" .Values.stepImage | quote }}
    executor.image = {{ quote .Values.image }}
    pull_secrets = {{ toJson .Values.pullSecrets }}
    pod_template = "pod.yaml"
    {{- printf "%s\n%s" .Values.pool .Values.config | trim | nindent 4 }}
