# The image from `cargo xtask image`. Required.
image: ""
# The image for all steps except `docker`, with the programs that they need. Required.
stepImage: ""
# Names of Secrets with credentials for registries.
pullSecrets: []

# The name of the cluster, and its number of coordinators: 1, 3 or 5. An upgrade cannot change them, nor `store.url` and `ownSecrets`.
cluster: meson
coordinators: 3

store:
  # Like s3://bucket/prefix. Without it, a single coordinator uses its volume.
  url: ""
  options: {}
  # The name of a Secret with variables for the coordinators, like AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""

# With true, you create the Secrets meson-certificates and meson-secret from the files of `mesonctl certs init`.
ownSecrets: false
# Further names in the HTTPS certificate, like that of a load balancer. Without `ownSecrets`, only the installation reads them.
names: []

# For each coordinator.
resources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 4Gi }
volume:
  size: 20Gi
  storageClass: ""

# Further keys and tables of `[[pool]]`. Without `[pool.nodes]`, the account needs a ClusterRole to list the nodes.
pool: |
  [pool.nodes.general]
  count = 10
  cpus = 3.5
  mem = "14g"
# Additions to the Pods of steps.
podTemplate: {}
# Further sections of the configuration, like `[sign_on]`.
config: ""
