"""Lifecycle hooks: postStart right after the start, preStop inside the grace.

Source: pkg/kubelet/lifecycle/handlers.go.
"""

from __future__ import annotations

import asyncio
import json
from typing import Literal

from kcore.env import Env
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from knode.network.netns.node import NodeNetwork
from knode.node.errors import NodeError, ShimError
from knode.pods.execute import capture
from knode.pods.probes.checks import http_get, port_number
from knode.pods.probes.network import toward
from knode.pods.state import PodState
from knode.runtime.driver import Record

HTTP_HOOK_TIMEOUT_S = 30.0
Which = Literal['postStart', 'preStop']


class HookFailed(NodeError):
    """A hook failed. The message is for the container's state: it holds the hook's output, which events must omit."""


async def run_hook(
    env: Env,
    state: PodState,
    container: Obj,
    record: Record,
    which: Which,
    *,
    gates: Gates,
    node: NodeNetwork | None = None,
) -> None:
    """Run a container's postStart or preStop hook. Raises HookFailed."""
    hook = (container.get('lifecycle') or {}).get(which) or {}
    if state.driver.capabilities.simulated and 'sleep' not in hook:
        return
    meta = state.pod['metadata']
    where = f'for Container "{container["name"]}" in Pod "{meta["name"]}_{meta["namespace"]}({meta["uid"]})" failed'
    try:
        if 'exec' in hook:
            await _exec(state, hook['exec'].get('command') or [], record, where)
        elif 'httpGet' in hook:
            get = hook['httpGet']
            host = get.get('host') or state.address
            port = port_number(container, get['port'])
            ok, text = await http_get(toward(state, env, node), get, host, port, HTTP_HOOK_TIMEOUT_S, gates=gates)
            if not ok:
                raise HookFailed(f'HTTP lifecycle hook ({get.get("path") or ""}) {where} - error: {text}')
        elif 'sleep' in hook:
            await asyncio.sleep(float(hook['sleep']['seconds']))
    except (ShimError, ValueError) as e:
        raise HookFailed(f'lifecycle hook {where} - error: {e}') from e


async def _exec(state: PodState, argv: list[str], record: Record, where: str) -> None:
    if state.handle is None:
        raise ShimError('the pod sandbox is gone')
    code, output = await capture(state.driver, state.handle, record, argv)
    if code:
        words = ' '.join(argv)
        why = f"command '{words}' exited with {code}: {output}, message: {json.dumps(output, ensure_ascii=False)}"
        raise HookFailed(f'Exec lifecycle hook ([{words}]) {where} - error: {why}')
