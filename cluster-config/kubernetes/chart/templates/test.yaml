apiVersion: v1
kind: Pod
metadata:
  name: meson-test
  namespace: {{ .Release.Namespace | quote }}
  annotations: { helm.sh/hook: test }
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "meson.pod" . | nindent 2 }}
  initContainers:
    - name: connect
      {{- include "meson.container" . | nindent 6 }}
      command: [/mesonctl, context, add, test, --url, "https://meson.{{ .Release.Namespace }}.svc:7070", --ca, /certificates/ca.pem, --secret, /secret/secret]
      env: [{ name: HOME, value: /home }]
      resources: { limits: { cpu: 200m, memory: 256Mi } }
      volumeMounts:
        - { name: home, mountPath: /home }
        - { name: certificates, mountPath: /certificates }
        - { name: secret, mountPath: /secret }
  containers:
    - name: run
      {{- include "meson.container" . | nindent 6 }}
      command: [/mesonctl, run, /config/test.star, --wait]
      env: [{ name: HOME, value: /home }]
      resources: { limits: { cpu: 200m, memory: 256Mi } }
      volumeMounts:
        - { name: home, mountPath: /home }
        - { name: config, mountPath: /config }
  volumes:
    - { name: home, emptyDir: {} }
    - { name: config, configMap: { name: meson-config } }
    - { name: certificates, secret: { secretName: meson-certificates, items: [{ key: ca.pem, path: ca.pem }] } }
    - { name: secret, secret: { secretName: meson-secret } }
