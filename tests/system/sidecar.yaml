# Lets the API server put a container in front of those of each new Pod, as a service mesh does.
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: {name: mesh}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  reinvocationPolicy: Never
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >
          [JSONPatch{op: "add", path: "/spec/containers/0", value: {"name": "mesh", "image": "localhost/steps:1"}},
           JSONPatch{op: "add", path: "/spec/containers/0/command", value: ["sleep", "1000"]},
           JSONPatch{op: "add", path: "/spec/containers/0/securityContext", value: {"allowPrivilegeEscalation": false}},
           JSONPatch{op: "add", path: "/spec/containers/0/securityContext/capabilities", value: {"drop": ["ALL"]}}]
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: {name: mesh}
spec: {policyName: mesh}
