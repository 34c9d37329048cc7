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
  replicas: {{ .Values.coordinators }}
  # Pod meson-1 is node 1.
  ordinals: { start: 1 }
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
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: meson } }
      containers:
        - name: mesond
          {{- include "meson.container" . | nindent 10 }}
          command: [/mesond, start, --config, /config/cluster.toml, --node, $(MESON_NODE)]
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
            httpGet: { path: /readyz, port: 7070, scheme: HTTPS }
            periodSeconds: 5
          volumeMounts:
            {{- if .Values.store.url }}
            - { name: data, mountPath: /data }
            {{- else }}
            - { name: data, mountPath: /data, subPath: data }
            - { name: data, mountPath: /store, subPath: store }
            {{- end }}
            - { name: config, mountPath: /config }
            - { name: certificates, mountPath: /certificates{{ if not .Values.ownSecrets }}, subPathExpr: node-$(MESON_NODE){{ end }} }
            - { name: secret, mountPath: /secret }
      volumes:
        - { name: config, configMap: { name: meson-config } }
        - name: certificates
          secret:
            secretName: meson-certificates
            {{- if not .Values.ownSecrets }}
            items:
              {{- range until (int .Values.coordinators) }}
              {{- $node := printf "node-%d" (add1 .) }}
              {{- range list "ca.pem" "http.pem" "http.key" "node.pem" "node.key" }}
              - { key: {{ replace "node" $node . }}, path: {{ $node }}/{{ . }} }
              {{- end }}
              {{- end }}
            {{- end }}
        - { name: secret, secret: { secretName: meson-secret } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.volume.size }} } }
        {{- with .Values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
