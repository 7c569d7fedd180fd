"""What goes wrong because nodes share the addresses, ports and files of a machine, and where private nodes help."""

import re
from collections.abc import Sequence

from kapi.history.changes import Ref
from kapi.why.findings import Finding, Findings, listed
from kapi.why.inquiry import Inquiry
from kcore.ip import IPV4_LOOPBACK_PREFIX, join_address
from kcore.meta.objects import Obj, is_pod_ready, spec_of, status_of

_PRIVATE = 'a cluster that was created with --pod-network private'
_NO_PRIVATE_ADDRESS = re.compile(r'no private IP|no use?able address found|resolves to 127\.\*', re.IGNORECASE)
"""Matches the output of programs that refuse to use a loopback address.

Sources: hashicorp/memberlist and Consul; grafana/dskit, for Loki, Mimir and Tempo; MinIO's cmd/endpoint.go.
"""
_PORT_TAKEN = re.compile(r'address (already )?in use|EADDRINUSE', re.IGNORECASE)
_PORT_REFUSED = re.compile(r'(bind|listen).{0,80}(permission denied|EACCES)', re.IGNORECASE)
USER_PORTS = 1024
"""The first port at which an agent without root listens for a pod."""


def advice(reader: Inquiry, pod: Obj, output: Sequence[str]) -> str:
    """The advice for the output of a program that fails here but not on other clusters; empty if there is none."""
    text = '\n'.join(output)
    if _has_loopback_address(pod) and _NO_PRIVATE_ADDRESS.search(text):
        return f'The program refuses addresses in 127.0.0.0/8, which pods have here. Run it in {_PRIVATE}.'
    if (
        spec_of(pod).get('hostNetwork')
        and not reader.private
        and (_PORT_TAKEN.search(text) or _PORT_REFUSED.search(text))
    ):
        return f"With hostNetwork the pod uses the machine's ports. In {_PRIVATE}, each node has all ports to itself."
    return ''


def only_in_container(ref: Ref, port: int) -> Finding:
    """The finding for an address of a cluster that runs in a container. port: the one to publish."""
    message = "Its address exists only in the cluster's container. Your machine reaches only published ports."
    publish = f'To reach it at 127.0.0.1:8080, run `kctl cluster restart --publish 8080:{port}`.'
    return Finding(ref, 'AddressInContainer', message, (), [f'{publish} Or use `kctl port-forward`.'], 'info')


def host_path(reader: Inquiry) -> str:
    if reader.in_container:
        return "A hostPath is a path in the cluster's container, not on your machine. Use a PersistentVolumeClaim."
    if reader.private:
        return (
            "A hostPath is a path in the node's own files, not in the machine's. Use the type DirectoryOrCreate, or "
            'give the nodes a path of the machine: `kctl cluster restart --mount PATH:NODE_PATH`.'
        )
    return (
        "A hostPath is a path of the node's machine, and the agent uses it with its user's permissions. Prepare the "
        f'path there, or use a PersistentVolumeClaim. In {_PRIVATE}, each node has files of its own.'
    )


async def of_ready_pod(reader: Inquiry, ref: Ref, pod: Obj) -> Findings:
    """The findings for a ready pod on a loopback address.

    It may wait for a private address, or take the machine's ports.
    """
    if not (is_pod_ready(pod) and _has_loopback_address(pod) and await reader.allowed(ref, 'log')):
        return
    name = spec_of(pod)['containers'][0]['name']
    output = await reader.output(pod, name) or ()
    if _NO_PRIVATE_ADDRESS.search('\n'.join(output)):
        message = f'Container {name} runs, but complains about its address.'
        yield Finding(ref, 'LoopbackAddress', message, (), [advice(reader, pod, output)], output=output)
    address = status_of(pod)['podIP']
    sockets = await reader.sockets(pod) or ()
    reachable = (address, '0.0.0.0', '::')  # noqa: S104
    ports = sorted({port for ip, port in sockets if port >= USER_PORTS and ip in reachable})
    if ports and not reader.in_container:
        message = f'The machine reaches the pod at {listed(join_address(address, port) for port in ports)}.'
        detail = f'So its programs cannot listen at such a port on all addresses. They can beside {_PRIVATE}.'
        yield Finding(ref, 'MachinePorts', message, [detail], severity='info')


def _has_loopback_address(pod: Obj) -> bool:
    return str(status_of(pod).get('podIP')).startswith(IPV4_LOOPBACK_PREFIX)
