# The address for users and steps.
apiVersion: v1
kind: Service
metadata: { name: meson, namespace: {{ .Release.Namespace | quote }} }
spec:
  selector: { app: meson }
  ports: [{ name: https, port: 7070 }]
---
# The names of the coordinators. They need them before they are ready.
apiVersion: v1
kind: Service
metadata: { name: coordinators, namespace: {{ .Release.Namespace | quote }} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: meson }
  ports: [{ name: https, port: 7070 }, { name: quic, port: 7071, protocol: UDP }]
{{- range $index, $node := include "meson.nodes" . | splitList " " }}
{{- range $.Values.members }}
{{- if eq (toJson .id) $node }}
---
# The address of node {{ $node }} for all regions. {{ .host }} must lead here.
apiVersion: v1
kind: Service
metadata:
  name: coordinator-{{ add1 $index }}
  namespace: {{ quote $.Release.Namespace }}
  annotations: {{ merge dict (.annotations | default dict) (($.Values.expose).annotations | default dict) | toJson }}
spec:
  type: {{ ($.Values.expose).type | default "LoadBalancer" }}
  publishNotReadyAddresses: true
  selector: { app: meson, apps.kubernetes.io/pod-index: {{ add1 $index | quote }} }
  ports: [{ name: https, port: 7070 }, { name: quic, port: 7071, protocol: UDP }]
{{- end }}
{{- end }}
{{- end }}
