"""Computes the Service and the Endpoints of the cluster's name servers from the nodes. Pure.

Names, labels and ports are those of upstream's deployments (cluster/addons/dns/coredns), but no selector: the servers
are no pods.
"""

from collections.abc import Iterable

from kcore.contracts.clusterdns import ADDRESS_ANNOTATION, NAMESPACE, PORT, SERVICE
from kcore.contracts.nat64 import in_family
from kcore.ip import IPV4, Family
from kcore.meta.objects import Obj, annotations_of, condition_is, deleting, name_of

LABELS = {'k8s-app': 'kube-dns', 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS'}
NOT_LENIENT = {'kubeling.dev/lenient': 'false'}
"""Nothing here reads this annotation. It is written until 0.11.0: the agents and the ingress of 0.9.0 read it."""
PORTS = (('dns', 'UDP'), ('dns-tcp', 'TCP'))


def service(address: str) -> Obj:
    ports = [{'name': name, 'port': PORT, 'protocol': protocol, 'targetPort': PORT} for name, protocol in PORTS]
    return {
        'metadata': {'name': SERVICE, 'namespace': NAMESPACE, 'labels': LABELS, 'annotations': NOT_LENIENT},
        'spec': {'type': 'ClusterIP', 'clusterIP': address, 'ports': ports},
    }


def subsets(nodes: Iterable[Obj], family: Family = IPV4) -> list[Obj]:
    """One Endpoints subset for each port on which name servers listen. Addresses of unready nodes are not ready."""
    by_port: dict[int, dict[bool, list[Obj]]] = {}
    for node in sorted(nodes, key=name_of):
        host, _, port = annotations_of(node).get(ADDRESS_ANNOTATION, '').rpartition(':')
        if host and port.isdigit() and not deleting(node):
            ready = condition_is(node, 'Ready')
            address = {'ip': in_family(family, host), 'nodeName': name_of(node)}
            by_port.setdefault(int(port), {}).setdefault(ready, []).append(address)
    keys = {True: 'addresses', False: 'notReadyAddresses'}
    return [
        {keys[ready]: found for ready, found in sorted(members.items(), reverse=True)}
        | {'ports': [{'name': name, 'port': port, 'protocol': protocol} for name, protocol in PORTS]}
        for port, members in sorted(by_port.items())
    ]
