"""etcd's v3 API, for the store that serves it and for its clients: messages, methods and errors."""

ETCD_VERSION = '3.5.21'
"""The release of etcd that the store reports. Kubernetes trusts requests for a watch's progress from 3.5.13 on."""
CLUSTER_VERSION = '3.5.0'
