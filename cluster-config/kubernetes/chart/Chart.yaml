apiVersion: v2
name: meson
description: Coordinators of Meson, which run the steps of workflows as Pods in their namespace
version: 0.7.0
# The coordinators read their number from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
