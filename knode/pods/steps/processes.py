"""Which processes and IPC objects the container sees."""

from dataclasses import replace

from knode.node.errors import ContainerConfigError
from knode.pods.host import NodeServices
from knode.pods.isolation import wants_machines_pids, wants_nodes_ipc, wants_own_ipc
from knode.pods.model import containers_of
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.runtime.driver import ContainerSpec, Mount

TRACED_IPC = 'ipc'
"""The directory beside a private node's root through which its traced pods share IPC objects."""


async def processes(host: NodeServices, state: PodState, container: Container, spec: ContainerSpec) -> Described:
    pod = state.pod['spec']
    # A program of the machine that runs alone uses the shim's namespace, which saves a process to keep another one.
    single = len(pod['containers']) == 1 and all(kind != 'sidecar' for _, kind in containers_of(pod))
    alone = single and container.kind != 'ephemeral'
    of_machine = wants_machines_pids(state.pod, host.pod_network, host.machine_programs)
    of_pod = bool(pod.get('shareProcessNamespace') or (pod.get('hostPID') and not of_machine))
    spec = replace(spec, share_pids=of_pod or (alone and spec.root is None))
    spec = replace(spec, host_pids=of_machine, host_ipc=not wants_own_ipc(state.pod, host.machine_programs))
    if host.node_root is not None and state.driver.capabilities.is_traced:
        ipc = host.node_root.directory.with_name(TRACED_IPC)
        is_shared = wants_nodes_ipc(state.pod, host.machine_programs)
        spec = replace(spec, private_node=True, node_ipc=str(ipc) if is_shared else '')
    target = container.spec.get('targetContainerName')
    if target:
        running = [r for r in state.records().get(target, ()) if r.running]
        if not running:
            raise ContainerConfigError(f'unable to find target container {target}')
        spec = replace(spec, pids_of=running[-1].id)
    if of_machine and state.driver.capabilities.is_traced:  # the tracer then hides no process
        spec = replace(spec, share_pids=True, mounts=(*spec.mounts, Mount('/proc', '/proc')))
    why = state.driver.capabilities.refusals.get('pids')
    if why and not of_machine:
        return spec, [Note('SharedProcesses', f'The container sees and can signal processes of the machine: {why}')]
    return spec, ()
