{{- $running := toString (.Values.running | default "all") -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: meson, namespace: {{ .Release.Namespace | quote }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: meson } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: meson, namespace: {{ .Release.Namespace | quote }} }
spec:
  serviceName: coordinators
  {{- if eq $running "all" }}
  replicas: {{ include "meson.count" . }}
  {{- else }}
  replicas: {{ ternary 0 1 (eq $running "none") }}
  {{- end }}
  # Pod meson-1 is node {{ include "meson.nodes" . | splitList " " | first }}.
  ordinals: { start: {{ atoi $running | default 1 }} }
  # A new cluster starts when all coordinators are there.
  podManagementPolicy: Parallel
  # A replaced Pod has a new address, and DNS caches keep the old one for 30 seconds. The next Pod must wait for that.
  minReadySeconds: 45
  selector: { matchLabels: { app: meson } }
  template:
    metadata:
      labels: { app: meson }
      # A new configuration replaces the Pods.
      annotations: { checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum | quote }} }
    spec:
      serviceAccountName: meson
      terminationGracePeriodSeconds: 60
      {{- include "meson.pod" . | nindent 6 }}
      {{- if .Values.zones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: meson } }
      {{- end }}
      affinity:
        {{- with .Values.zones }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{ key: topology.kubernetes.io/zone, operator: In, values: {{ toStrings . | toJson }} }]
        {{- end }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: meson } }
      containers:
        - name: mesond
          {{- include "meson.container" . | nindent 10 }}
          {{- if or .Values.nodes .Values.members }}
          # The variable is the number of the Pod. Its file has the node number.
          command: [/mesond, start, --config, /config/meson-$(MESON_NODE).toml]
          {{- else }}
          command: [/mesond, start, --config, /config/cluster.toml, --node, $(MESON_NODE)]
          {{- end }}
          env:
            - name: MESON_NODE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
          ports: [{ containerPort: 7070 }, { containerPort: 7071, protocol: UDP }]
          {{- with .Values.store.secret }}
          envFrom: [{ secretRef: { name: {{ quote . }} } }]
          {{- end }}
          resources: {{ toJson .Values.resources }}
          startupProbe:
            httpGet: { path: /livez, port: 7070, scheme: HTTPS }
            failureThreshold: 300
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /livez, port: 7070, scheme: HTTPS }
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: {{ ternary "/readyz" (quote "/readyz?local=true") (empty .Values.members) }}, port: 7070, scheme: HTTPS }
            periodSeconds: 5
          volumeMounts:
            {{- include "meson.mounts" . | trim | nindent 12 }}
      volumes:
        {{- include "meson.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        {{- include "meson.claim" . | nindent 8 }}
