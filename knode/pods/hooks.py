"""Lifecycle hooks: postStart right after the start, preStop inside the grace.

Source: pkg/kubelet/lifecycle/handlers.go.
"""

import asyncio
import json
from typing import Literal

from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from knode.network.netns.node import NodeNetwork
from knode.node.errors import NodeError, ShimError
from knode.pods import impossible
from knode.pods.execute import capture
from knode.pods.ports import port_number
from knode.pods.probes.checks import NoResponse, PlainResponse, request
from knode.pods.probes.network import toward
from knode.pods.state import PodState
from knode.runtime.driver import ContainerRecord

Which = Literal['postStart', 'preStop']


class HookFailed(NodeError):
    """A hook failed. The message is for the container's state: it holds the hook's output, which events must omit."""


async def run_hook(
    env: Env,
    state: PodState,
    container: Obj,
    record: ContainerRecord,
    which: Which,
    *,
    gates: Gates,
    node: NodeNetwork | None = None,
) -> None:
    """Run a container's postStart or preStop hook. Raises HookFailed."""
    hook = (container.get('lifecycle') or {}).get(which) or {}
    meta = state.pod['metadata']
    where = f'for Container "{container["name"]}" in Pod "{meta["name"]}_{meta["namespace"]}({meta["uid"]})" failed'
    why = impossible.hook_error(container, which)
    if why:
        raise HookFailed(f'lifecycle hook {where} - error: {why}')
    if state.driver.capabilities.simulated and 'sleep' not in hook:
        return
    try:
        if 'exec' in hook:
            await _exec(state, hook['exec'].get('command') or [], record, where)
        elif 'httpGet' in hook:
            get = hook['httpGet']
            host = get.get('host') or state.address
            port = port_number(container, get['port'])
            await _get(toward(state, env, node), get, host, port, gates)
        elif 'sleep' in hook:
            await asyncio.sleep(float(hook['sleep']['seconds']))
    except NoResponse as e:
        raise HookFailed(f'HTTP lifecycle hook ({hook["httpGet"].get("path") or ""}) {where} - error: {e}') from e
    except ShimError as e:
        raise HookFailed(f'lifecycle hook {where} - error: {e}') from e


async def _get(env: Env, get: Obj, host: str, port: int, gates: Gates) -> None:
    """Run an HTTP hook. Unlike a probe, it passes with any status, and has no timeout. Raises NoResponse."""
    agent = f'kube-lifecycle/{gates.release}'
    try:
        await request(env, get, host, port, None, agent=agent)
    except PlainResponse:  # old kubelets ignored the scheme, so upstream tries again without TLS and credentials
        headers = [header for header in get.get('httpHeaders') or () if header['name'].lower() != 'authorization']
        await request(env, {**get, 'scheme': 'HTTP', 'httpHeaders': headers}, host, port, None, agent=agent)


async def _exec(state: PodState, argv: list[str], record: ContainerRecord, where: str) -> None:
    if state.handle is None:
        raise ShimError('the pod sandbox is gone')
    code, output = await capture(state.driver, state.handle, record, argv)
    if code:
        words = ' '.join(argv)
        why = f"command '{words}' exited with {code}: {output}, message: {json.dumps(output, ensure_ascii=False)}"
        raise HookFailed(f'Exec lifecycle hook ([{words}]) {where} - error: {why}')
