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
