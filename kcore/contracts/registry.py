"""Where the cluster's image registry is announced (source: KEP-1755), and where it keeps its images."""

HOSTING_NAMESPACE = 'kube-public'
HOSTING_CONFIGMAP = 'local-registry-hosting'
"""The name of the ConfigMap that announces the image registry."""
HOSTING_KEY = 'localRegistryHosting.v1'
"""The ConfigMap's entry, which holds YAML with the image registry's `host`."""
FOLDER = 'registry'
"""The image registry's directory within the nodes' image directory."""
PULL_PREFIX = '/v2/'
"""The paths at which the agent of the registry's machine serves the images to the nodes of other machines."""
NAMES_FOLDER = '.registries'
"""The folder beside the data directories of kind clusters that has the names of `kctl docker`'s registries."""
