"""Tells a cluster whose pods may rely on leniencies that Kubernetes lacks, because an earlier release created it.

In such a cluster, the Corefile's `hosts` always falls through, every block answers the cluster's names, and an answer
has the name of its question. Cluster DNS stands in for a resolver of the machine that a pod cannot reach, and every
container gets `POD_IP`. The mark is on the Service `kube-dns`, which is created once and which every node watches.
"""

from kcore.contracts.clusterdns import NAMESPACE, SERVICE
from kcore.meta.objects import Obj, annotations_of, spec_of

SERVICE_KEY = f'{NAMESPACE}/{SERVICE}'
ANNOTATION = 'kubeling.dev/lenient'
NOT_LENIENT = {ANNOTATION: 'false'}
"""The annotations with which the Service is created."""


def is_lenient(service: Obj | None) -> bool:
    """service: that of SERVICE_KEY, if it exists. One with a selector is the user's, and has replaced ours."""
    if service is None:
        return False
    value = annotations_of(service).get(ANNOTATION)
    return not spec_of(service).get('selector') if value is None else value != 'false'
