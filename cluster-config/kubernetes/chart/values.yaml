# The image from `cargo xtask image`. Required.
image: ""
# The image for all steps except `docker`, with the programs that they need. Required.
stepImage: ""
# Names of Secrets with credentials for registries.
pullSecrets: []

# The name of the cluster. An upgrade cannot change it.
cluster: meson
# 1, 3 or 5. To raise it, see docs/operations/helm-growth.md.
coordinators: 3
# With false, a coordinator whose data is lost, damaged or old stays out of service, instead of copying the data of the others.
repair: true

store:
  # Like s3://bucket/prefix. Without it, a single coordinator uses its volume.
  url: ""
  options: {}
  # The name of a Secret with variables for the coordinators, like AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""
  # Set it when a release without `url` gets one, and keep it. The data of such a release is in a subfolder of each volume.
  beganOnVolume: false
  # To correct `url` in an upgrade, set the wrong one here. No file is copied from there.
  mistyped: ""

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
# As in a Pod. Those of steps go into `podTemplate`.
tolerations: []
# Spreads the coordinators evenly over the nodes with these values of topology.kubernetes.io/zone. Set it at the installation,
# because most volumes cannot leave their zone.
zones: []
serviceAccount:
  # For the account `meson` of the coordinators, like eks.amazonaws.com/role-arn.
  annotations: {}

# Further keys and tables of `[[pool]]`. Without `[pool.nodes]`, the account needs a ClusterRole to list the nodes.
pool: |
  [pool.nodes.general]
  count = 10
  cpus = 3.5
  mem = "14g"
# An existing namespace for the Pods of steps, with their own pull secrets and claims. Empty: that of the release. `spark_account`
# needs another one, because an account that creates Pods can read all Secrets of its namespace.
stepNamespace: ""
# Additions to the Pods of steps.
podTemplate: {}
# Further sections of the configuration, like `[sign_on]`.
config: ""

# Entries of `[[cluster.group]]`. Empty: one global group with 8 shards.
groups: []
# All three keys of `[cluster.timing]`. Empty: the timing for one network.
timing: {}

# For one release in each region: see docs/operations/helm-growth.md, and regions.yaml next to the chart.
# The region of this release.
region: ""
# The coordinators of all regions, instead of `coordinators` and `nodes`. Those of `region` are the Pods meson-1, meson-2 and so on.
#   id, region:   as in `[[cluster.member]]`
#   host:         the DNS name or IPv4 address of its Service, which all regions reach
#   addr:         only if the cluster knows it by another address than HOST:7071
#   annotations:  optional, for its Service
members: []
# The Services coordinator-1, coordinator-2 and so on, one for each member of this release.
expose:
  # ClusterIP is enough if your network routes these addresses between the regions.
  type: LoadBalancer
  annotations: {}
# The pools of all regions, with `name` and `region`. Each uses the namespace of its region's release. Its `settings` replace `pool`.
pools: []
# The stores by region, with `url` and `options`. An entry with only the `url` of `store` gets its options too.
stores: {}

# The rest is for a restore or a recovery: see docs/operations/kubernetes.md.
# The node numbers of the Pods meson-1, meson-2 and so on. Empty: those in their names.
nodes: []
# With true, a new node waits for `mesonctl cluster apply` or `join`, and never begins a new cluster.
join: false
# The coordinators that run: all, none, or the number of one Pod.
running: all
# For `helm template`: a Pod that runs `mesond` with the volume of a stopped coordinator.
offline:
  # The number of that coordinator's Pod.
  pod: 0
  # Like "recover --lost 2,3". The chart adds --config and --node.
  command: ""
  # For a restore: a PersistentVolumeClaim to mount at /backups. The coordinator then gets a new volume.
  backups: ""
