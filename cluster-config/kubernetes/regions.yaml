# Values for one cluster in three regions: see docs/operations/helm-growth.md. Each release gets this file, and its own `region`.
image: registry.example/meson:0.7
stepImage: python:3.13
ownSecrets: true

# Without any one region, at least four of the seven are left. Regional runs in asia pause while its only coordinator is down.
members:
  - { id: 1, region: eu, host: eu-1.meson.example }
  - { id: 2, region: eu, host: eu-2.meson.example }
  - { id: 3, region: eu, host: eu-3.meson.example }
  - { id: 4, region: us, host: us-1.meson.example }
  - { id: 5, region: us, host: us-2.meson.example }
  - { id: 6, region: us, host: us-3.meson.example }
  - { id: 7, region: asia, host: asia-1.meson.example }

groups:
  - { replication: global, shards: 8 }
  - { home: eu, replication: regional, shards: 4 }
  - { home: us, replication: regional, shards: 4 }
  - { home: asia, replication: regional, shards: 4 }

pools:
  - { name: default, region: eu }
  - { name: us, region: us }
  - { name: asia, region: asia }

store: { url: "s3://example-bucket/meson" }
stores:
  eu: { url: "s3://example-bucket/meson" }
  us: { url: "s3://example-us/meson" }
  asia: { url: "s3://example-asia/meson" }

# For round trips of up to 250 ms.
timing: { heartbeat_ms: 300, election_min_ms: 1500, election_max_ms: 3000 }
