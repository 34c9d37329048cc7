# Three coordinators in the namespace `meson`: see docs/operations/kubernetes.md. render.sh generates this file from the chart.
---
# Source: meson/templates/coordinators.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: meson, namespace: "meson" }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: meson } }
---
# Source: meson/templates/rights.yaml
apiVersion: v1
kind: ServiceAccount
metadata: { name: meson, namespace: "meson" }
---
# Source: meson/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: meson-config
  namespace: "meson"
  # The volumes outlive the release, and the next installation must fit their data.
  annotations: { helm.sh/resource-policy: keep }
data:
  founded: cluster=example,coordinators=3,ownSecrets=true,store.url=s3://example-bucket/meson
  test.star: |
    workflow(name = "helm_test", flow = command(name = "greet", run = "echo hello"))
  pod.yaml: |
    {}
  cluster.toml: |
    [node]
    cluster = "example"
    data = "/data"
    secret = "/secret/secret"
    shards = 8

    [http]
    tls = { names = ["meson","meson.meson","meson.meson.svc"] }
    advertise = ["https://meson.meson.svc:7070"]

    [cluster]
    certificates = "/certificates"

    [[cluster.member]]
    id = 1
    addr = "meson-1.coordinators.meson.svc:7071"
    http = "https://meson-1.coordinators.meson.svc:7070"

    [[cluster.member]]
    id = 2
    addr = "meson-2.coordinators.meson.svc:7071"
    http = "https://meson-2.coordinators.meson.svc:7070"

    [[cluster.member]]
    id = 3
    addr = "meson-3.coordinators.meson.svc:7071"
    http = "https://meson-3.coordinators.meson.svc:7070"

    [store]
    url = "s3://example-bucket/meson"

    [[pool]]
    name = "default"
    kind = "kubernetes"
    namespace = "meson"
    image = "registry.example/python:3.13"
    executor.image = "registry.example/meson:0.7"
    pull_secrets = []
    pod_template = "pod.yaml"
    [pool.nodes.general]
    count = 10
    cpus = 3.5
    mem = "14g"

---
# Source: meson/templates/rights.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: meson, namespace: "meson" }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [create, get, list, watch, patch, delete] }
  - { apiGroups: [""], resources: [secrets], verbs: [create, get, delete] }
  - { apiGroups: [""], resources: [configmaps], verbs: [create, get, list, watch, patch, delete] }
  - { apiGroups: [""], resources: [events], verbs: [list] }
---
# Source: meson/templates/rights.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: meson, namespace: "meson" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: meson }
subjects: [{ kind: ServiceAccount, name: meson, namespace: "meson" }]

---
# Source: meson/templates/services.yaml
# The address for users and steps.
apiVersion: v1
kind: Service
metadata: { name: meson, namespace: "meson" }
spec:
  selector: { app: meson }
  ports: [{ name: https, port: 7070 }]
---
# Source: meson/templates/services.yaml
# The names of the coordinators. They need them before they are ready.
apiVersion: v1
kind: Service
metadata: { name: coordinators, namespace: "meson" }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: meson }
  ports: [{ name: https, port: 7070 }, { name: quic, port: 7071, protocol: UDP }]

---
# Source: meson/templates/coordinators.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: meson, namespace: "meson" }
spec:
  serviceName: coordinators
  replicas: 3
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
      annotations: { checksum/config: "18e24130cfd6cd3118e418fab4f3bdb8ad9674ef9c84009cd685e311a7bb9e1b" }
    spec:
      serviceAccountName: meson
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: meson } }
      containers:
        - name: mesond
          image: registry.example/meson:0.7
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          command: [/mesond, start, --config, /config/cluster.toml, --node, $(MESON_NODE)]
          env:
            - name: MESON_NODE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
          ports: [{ containerPort: 7070 }, { containerPort: 7071, protocol: UDP }]
          resources: {"limits":{"memory":"4Gi"},"requests":{"cpu":"1","memory":"1Gi"}}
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
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config }
            - { name: certificates, mountPath: /certificates }
            - { name: secret, mountPath: /secret }
      volumes:
        - { name: config, configMap: { name: meson-config } }
        - name: certificates
          secret:
            secretName: meson-certificates
        - { name: secret, secret: { secretName: meson-secret } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
