"""What a Node publishes about its machine and about pod traffic between machines."""

MESH_ADDRESS_ANNOTATION = 'kubeling.dev/carrier'
"""IP:PORT at which the node's agent accepts links from other agents."""
NETWORK_ANNOTATION = 'kubeling.dev/machine-network'
"""The Node annotation with the network mode in effect: carrier, routes or vxlan."""
ROLE_LABEL = 'node-role.kubernetes.io/control-plane'
"""The label of the Nodes of servers."""
UID_LABEL = 'kubeling.dev/machine-uid'
"""The label of the Nodes of `kctl server` and `kctl agent`, with the machine's uid."""
NO_PODS_TAINT = 'kubeling.dev/no-pods:NoExecute'
"""The taint of a server that runs with `--disable-agent`."""
HOLD_PREFIX = 'may-still-run-on.kubeling.dev/'
"""Starts the finalizer or scheduling gate by which a restore holds a pod back. The awaited machine's name follows."""
TAINT_EFFECTS = ('NoSchedule', 'PreferNoSchedule', 'NoExecute')


def taint_of(text: str) -> dict[str, str]:
    """`KEY[=VALUE]:EFFECT` as an entry of a Node's taints. Source: the kubelet's --register-with-taints."""
    pair, _, effect = text.partition(':')
    key, _, value = pair.partition('=')
    return {'key': key, **({'value': value} if value else {}), 'effect': effect}
