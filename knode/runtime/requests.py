"""The parts of the requests to the zygote and the shim that depend on the node's user ids."""

import os
from typing import Any

from knode.node.errors import ShimError
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from knode.runtime.driver import ContainerSpec, SandboxSpec
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR


def for_pod(sandbox: SandboxSpec, ids: UserIdMode | None, *, own_pids: bool, own_network: bool) -> dict[str, Any]:
    """The request that has the zygote fork a pod's shim. Raises ShimError."""
    has_namespaces = ids not in {None, UserIdMode.TRACED}
    own_ipc = has_namespaces and not sandbox.host_ipc
    for name in sandbox.sysctls:
        if not (own_network if name.startswith('net.') else own_ipc):
            raise ShimError(f'sysctl "{name}" would change the machine: this pod shares its namespace')
    request: dict[str, Any] = {'directory': sandbox.directory, 'memory': sandbox.memory, 'sysctls': sandbox.sysctls}
    if has_namespaces:
        request |= {'hostname': sandbox.hostname, 'own_ipc': own_ipc, 'node_ipc': sandbox.node_ipc}
    if own_pids:
        request |= {'own_pids': True}
    return request | {'shared': sandbox.shared, 'node_root': sandbox.node_root >= 0}


def for_user(spec: ContainerSpec, ids: UserIdMode | None) -> dict[str, Any]:
    """The fields of a start request that say how the container gets its user.

    Programs of the machine get the agent's.
    """
    if ids in {None, UserIdMode.ROOT}:
        if not spec.root:
            return {}
        return {'adopts': UNOWNED_FOR_ROOT if userns.has_all_ids() else UNOWNED_XATTR}
    if spec.root and ids is UserIdMode.TRACED:
        return {}
    if spec.root:
        return {'one_id': True} if ids is UserIdMode.SINGLE else {'one_id': False, 'adopts': UNOWNED_XATTR}
    uid = os.geteuid() if spec.uid is None else spec.uid
    gid = os.getegid() if spec.gid is None else spec.gid
    return {'one_id': ids is not UserIdMode.TRACED, 'uid': uid, 'gid': gid}
