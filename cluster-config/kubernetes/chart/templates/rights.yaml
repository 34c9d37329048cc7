apiVersion: v1
kind: ServiceAccount
metadata: { name: meson, namespace: {{ .Release.Namespace | quote }}{{ with (.Values.serviceAccount).annotations }}, annotations: {{ toJson . }}{{ end }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: meson, namespace: {{ .Values.stepNamespace | default .Release.Namespace | quote }} }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [create, get, list, watch, patch, delete] }
  - { apiGroups: [""], resources: [secrets], verbs: [create, get, delete] }
  - { apiGroups: [""], resources: [configmaps], verbs: [create, get, list, watch, patch, delete] }
  - { apiGroups: [""], resources: [events], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: meson, namespace: {{ .Values.stepNamespace | default .Release.Namespace | quote }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: meson }
subjects: [{ kind: ServiceAccount, name: meson, namespace: {{ .Release.Namespace | quote }} }]
