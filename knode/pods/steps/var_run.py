"""Keeps the machine's link from /var/run to /run from failing a container whose image has no such link.

By that link, the token's path /var/run/secrets/kubernetes.io/serviceaccount lies inside a Secret at /run/secrets. The
Secret is read-only, so the mount point cannot be made. That is right for the stand-in of `alpine`, whose real image
fails in the same way. `busybox` runs on Kubernetes, and a program of the machine has no image to follow.
"""

import os

from knode.images.catalogue import links_var_run
from knode.node.errors import RunError, os_text
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.pods.volumes import held, nesting
from knode.pods.volumes.mountable import CONTENT_KINDS
from knode.pods.volumes.payload import make_mount_points
from knode.runtime.driver import ContainerSpec

MACHINE_HAS_LINK = os.path.islink('/var/run')


async def var_run(state: PodState, container: Container, spec: ContainerSpec) -> Described:
    """Make the mount points that the link leads into a volume of API objects."""
    can = state.driver.capabilities
    sees_machine = spec.root is None and can.has_mounts and not can.simulated
    if not sees_machine or links_var_run(container.image) or not MACHINE_HAS_LINK:
        return spec, ()
    of_objects = {v['name'] for v in state.pod['spec'].get('volumes') or () if v.keys() & CONTENT_KINDS}
    mounts = nesting.by_path(container.spec)
    for target in (path.removeprefix('/var') for path in mounts if path.startswith('/var/run/')):
        outer = nesting.enclosing(target, mounts)
        if outer and mounts[outer]['name'] in of_objects:
            directory = state.paths.volumes / mounts[outer]['name']
            try:
                make_mount_points(held.reach(state, directory) or directory, [target.removeprefix(f'{outer}/')])
            except OSError as e:
                raise RunError(os_text(e)) from e
    return spec, ()
