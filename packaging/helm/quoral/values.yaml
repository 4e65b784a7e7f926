# docs/guides/kubernetes.md shows how to install this chart.

# The Quoral image in your registry, version 0.10.0 or later.
image: quoral

# The number of pods. Pods beyond the founders are read replicas.
replicas: 3

# How many pods, starting with pod 0, form the cluster and vote. This cannot be changed after the installation.
founders: 3

# Never schedule two pods on one node.
onePerNode: true

# The secret with the members' directory from `quoralutl certificates`. The default is RELEASE-certificates.
secret: ""

# Each pod's data volume. Kubernetes does not allow changes after the installation.
storage:
  size: 8Gi
  className: ""

# Scheduled backups. `claim` enables them, and names an existing ReadWriteMany volume claim that user 2379 can write to.
# Each pod keeps its last `keep` backups; 0 keeps all.
backup:
  claim: ""
  interval: 24h
  keep: 7

# Further server flags, as environment variables with string values (docs/reference/configuration.md).
settings:
  QUORAL_AUTO_COMPACTION_RETENTION: 1h

resources:
  requests:
    cpu: 500m
    memory: 512Mi
