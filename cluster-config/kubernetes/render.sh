#!/bin/sh
# Prints meson.yaml.
echo '# Three coordinators in the namespace `meson`: see docs/operations/kubernetes.md. render.sh generates this file from the chart.'
helm template meson "$(dirname "$0")/chart" --namespace meson --skip-tests --set ownSecrets=true,cluster=example \
    --set image=registry.example/meson:0.7,stepImage=registry.example/python:3.13,store.url=s3://example-bucket/meson
