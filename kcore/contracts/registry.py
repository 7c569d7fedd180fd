"""Where the cluster's image registry is announced (source: KEP-1755), and where it keeps its images."""

NAMESPACE, NAME, KEY = 'kube-public', 'local-registry-hosting', 'localRegistryHosting.v1'
"""The ConfigMap, and its entry: YAML with the registry's `host`."""
FOLDER = 'registry'
"""The image registry's directory within the nodes' image directory."""
