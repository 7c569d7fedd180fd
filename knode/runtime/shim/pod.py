"""Makes the namespaces that the containers of a pod share, for a shim and for the trial of the sandbox.

Both functions take a request to the zygote, which `knode.runtime.requests.for_pod` writes.
"""

import os
from collections.abc import Mapping
from typing import Any

from knode.node.linux import host, kernel
from knode.runtime.shim import mounts, node_root


def fork(request: Mapping[str, Any]) -> int:
    """`os.fork` whose child is in the namespaces that the pod has for itself. Raises OSError."""
    return kernel.fork_into(
        (kernel.CLONE_NEWPID if request.get('own_pids') else 0)
        | (kernel.CLONE_NEWIPC if request.get('own_ipc') else 0)
        | (kernel.CLONE_NEWUTS if request.get('hostname') else 0)
    )


def enter(request: Mapping[str, Any]) -> None:
    """Give the child of `fork` the pod's IPC, host name, sysctls, directory and volumes in memory. Raises OSError.

    The request's `node_root` has to be a descriptor by now, or -1.
    """
    os.setsid()
    in_node = request['node_root'] >= 0
    if in_node:
        node_root.enter(request['node_root'])
    if request.get('node_ipc'):
        node_root.join_ipc(request['node_ipc'])
    if request.get('hostname'):
        kernel.set_hostname(request['hostname'])
    for name, value in request['sysctls'].items():
        host.write_file(f'/proc/sys/{name.replace(".", "/")}', value)
    os.chdir(request['directory'])  # the path of the shim's socket may be longer than the kernel's 108 bytes
    if request['memory'] or request['shared']:
        mounts.separate_pod(request['memory'], request['shared'], in_node=in_node)
