"""What node agents and controllers agree on about the cluster's name servers."""

CLUSTER_DOMAIN = 'cluster.local'
NAMESPACE = 'kube-system'
SERVICE = 'kube-dns'
SERVICE_KEY = f'{NAMESPACE}/{SERVICE}'
PORT = 53
DNS_CONFIGMAPS = ('coredns', 'coredns-custom')
"""The ConfigMaps in NAMESPACE with the name servers' settings. Every node may read them."""
ADDRESS_ANNOTATION = 'dns.kubeling.dev/address'
"""The Node annotation with the HOST:PORT at which its agent answers DNS queries."""
