# Makes the Kubernetes of the tests a shared one. The user `guest` gets the rights of docs/operations/kubernetes.md.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Namespace
    metadata: { name: default, labels: { pod-security.kubernetes.io/enforce: restricted } }
  - apiVersion: v1
    kind: ResourceQuota
    metadata: { name: team }
    spec: { hard: { pods: "6", requests.cpu: "2", requests.memory: 8Gi } }
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: { name: meson }
    rules:
      - { apiGroups: [""], resources: [pods, configmaps], verbs: [create, get, list, watch, patch, delete] }
      - { apiGroups: [""], resources: [secrets], verbs: [create, get, delete] }
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { name: meson }
    roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: meson }
    subjects: [{ kind: User, name: guest }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: meson }
    rules: [{ apiGroups: [""], resources: [nodes], verbs: [list] }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: meson }
    roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: meson }
    subjects: [{ kind: User, name: guest }]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: foreign, namespace: kube-system }
    spec:
      selector: { matchLabels: { app: foreign } }
      template:
        metadata: { labels: { app: foreign } }
        spec:
          containers: [{ name: idle, image: "localhost/steps:1", resources: { requests: { cpu: 100m } } }]
