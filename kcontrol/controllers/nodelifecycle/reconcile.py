"""The node lifecycle controller: one monitor that runs each period, and when a node changes.

A pass examines the nodes that changed, are not ready or are silent. Healthy nodes cost one comparison each.
"""

import asyncio
import contextlib
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import NoReturn

import structlog

from kclient.errors import ApiError, Conflict, NotFound
from kclient.progress import Wakeup
from kcontrol.controller import PACED_FROM, Ctx, loop
from kcontrol.controllers.nodelifecycle.plan import (
    Heartbeat,
    Limiter,
    all_down,
    eviction_of,
    eviction_rates,
    lacks_eviction,
    missing_beta_labels,
    not_ready_pod_status,
    readiness,
    silent,
    silent_before_s,
    unknown_conditions,
    wanted_taints,
    zone_of,
)
from kcontrol.figures import NODE_EVICTIONS, NODE_HEALTH_S, NODES_HEALTH_S, ZONE_HEALTH, ZONE_SICK, ZONE_SIZE
from kcore import routine
from kcore.contracts.simulation import is_simulated
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import Obj, name_of, namespace_of, spec_of, status_of, uid_of

log = structlog.get_logger('kcontrol.nodelifecycle')

LEASE_NAMESPACE = 'kube-node-lease'
TOGETHER_S = 0.25
"""Nodes that fall silent within this time are found in one pass, and count together for their zone."""
REST_PER_NODE_S = 0.0002
"""The pause between two passes, per node. After any change, a pass counts the nodes of all zones."""


def by_node(pod: Obj) -> tuple[str, ...]:
    """Index function: the node that a pod is bound to."""
    node = spec_of(pod).get('nodeName')
    return (str(node),) if node else ()


NEEDS = NODES, LEASES, PODS


@dataclass(slots=True)
class Monitor:
    """What is remembered of the nodes during one term of leadership."""

    hearts: dict[str, Heartbeat] = field(default_factory=dict)
    """The last heartbeat of each node, by uid."""
    ready: dict[str, str] = field(default_factory=dict)
    """The readiness of each node at the last pass, by uid."""
    names: dict[str, Obj] = field(default_factory=dict)
    """Each Node object as the last pass saw it, by uid."""
    failed: set[str] = field(default_factory=set)
    """Uids of nodes for which a write of the last pass failed."""
    rates: dict[str, float] = field(default_factory=dict)
    limiter: Limiter = field(default_factory=Limiter)
    all_down: bool = False
    """Whether no node was ready at the last pass."""


@loop('nodelifecycle', needs=NEEDS)
async def run(c: Ctx) -> NoReturn:
    nodes = c.informer(NODES)
    changed = Wakeup()
    c.client.progress.track('node monitor', changed.has_work)
    for resource in NEEDS:
        await c.informer(resource).synced()
    nodes.on_change(lambda _old, _new: changed.set())
    for resource in (NODES, PODS):
        c.informer(resource).on_change(c.recorder.forget_deleted)
    monitor = Monitor()

    def renewed(_old: Obj | None, lease: Obj | None) -> None:
        node = c.get(NODES, name_of(lease)) if lease and namespace_of(lease) == LEASE_NAMESPACE else None
        heart = monitor.hearts.get(node['metadata']['uid']) if node else None
        if node and heart:
            heart.observe(node, lease, c.env.clock.monotonic())

    c.informer(LEASES).on_change(renewed)
    while True:
        changed.clear()
        await look(c, monitor)
        if len(nodes.store) >= PACED_FROM:
            await asyncio.sleep(len(nodes.store) * REST_PER_NODE_S)
        pause_s = _pause_s(c, monitor)
        due = c.env.clock.monotonic() + pause_s
        with contextlib.suppress(TimeoutError):
            async with routine.timeout(pause_s, settle_s=1.5 * c.config.node_monitor_grace_period_s):
                await changed.wait()
        late_s = max(0.0, c.env.clock.monotonic() - due)
        for heart in monitor.hearts.values():  # time in which this loop did not run is no silence of a node
            heart.since = min(heart.since, due) + late_s


def _pause_s(c: Ctx, monitor: Monitor) -> float:
    """The pause until the next pass: one period, or until just after the next grace period ends."""
    now = c.env.clock.monotonic()
    grace_s = c.config.node_monitor_grace_period_s
    left = (heart.since + max(grace_s, heart.lease_s) - now for heart in monitor.hearts.values())
    return min([c.config.node_monitor_period_s, *(seconds + TOGETHER_S for seconds in left if seconds >= 0)])


async def look(c: Ctx, monitor: Monitor) -> None:
    """One pass over the nodes.

    It first finds which are alive, since that decides how fast silent ones may be evicted.
    """
    nodes = c.list(NODES)
    now = c.env.clock.monotonic()
    await _look(c, monitor, nodes, now)
    c.figures.observe(NODES_HEALTH_S, c.env.clock.monotonic() - now)


async def _look(c: Ctx, monitor: Monitor, nodes: list[Obj], now: float) -> None:
    grace_s = c.config.node_monitor_grace_period_s
    due = [at for at, node in enumerate(nodes) if not _is_settled(monitor, node, now, grace_s)]
    if not due and len(nodes) == len(monitor.names):
        return
    monitor.failed.clear()
    _note_comings_and_goings(c, monitor, nodes)
    for at in due:
        nodes[at] = await _tried(monitor, nodes[at], _listen(c, monitor, nodes[at], now)) or nodes[at]
    down = all_down(nodes)
    if monitor.all_down and not down:
        # Heartbeats of the other nodes may not have reached us meanwhile: restart their grace period.
        for heart in monitor.hearts.values():
            heart.since = now
    monitor.all_down = down
    monitor.rates = eviction_rates(nodes) if any(lacks_eviction(nodes[at]) for at in due) else {}
    _count_zones(c, nodes)
    for at in due:
        await _tried(monitor, nodes[at], _judge(c, monitor, nodes[at], now))


def _is_settled(monitor: Monitor, node: Obj, now: float, grace_s: float) -> bool:
    """Whether an earlier pass has handled this very version of a ready node, and its heartbeat is recent."""
    uid = node['metadata']['uid']
    if monitor.names.get(uid) is not node or monitor.ready.get(uid) != 'True' or uid in monitor.failed:
        return False
    heart = monitor.hearts[uid]
    return now - heart.since <= max(grace_s, heart.lease_s)


def _count_zones(c: Ctx, nodes: list[Obj]) -> None:
    zones: dict[str, list[bool]] = {}
    for node in nodes:
        zones.setdefault(zone_of(node), []).append(readiness(node) == 'True')
    for zone, ready in zones.items():
        c.figures.observe(ZONE_SIZE, len(ready), zone)
        c.figures.observe(ZONE_SICK, ready.count(False), zone)
        c.figures.observe(ZONE_HEALTH, 100 * ready.count(True) / len(ready), zone)


async def _tried(monitor: Monitor, node: Obj, step: Coroutine[None, None, Obj | None]) -> Obj | None:
    """Await one node's update, and log its failure, so that it does not stop the other nodes."""
    try:
        return await step
    except NotFound, Conflict:
        pass  # changed or gone meanwhile: the change brings the next pass
    except ApiError as e:
        log.warning('node could not be updated', node=name_of(node), err=str(e))
    monitor.failed.add(uid_of(node))
    return None


def _note_comings_and_goings(c: Ctx, monitor: Monitor, nodes: list[Obj]) -> None:
    present = {str(n['metadata']['uid']): n for n in nodes}
    for uid, node in present.items():
        if uid not in monitor.names and not is_simulated(node):
            text = f'Node {name_of(node)} event: Registered Node {name_of(node)} in Controller'
            c.event(node, 'Normal', 'RegisteredNode', text)
        monitor.names[uid] = node
    for uid in sorted(monitor.names.keys() - present.keys()):
        gone = monitor.names.pop(uid)
        monitor.hearts.pop(uid, None)
        monitor.ready.pop(uid, None)
        text = f'Node {name_of(gone)} event: Removing Node {name_of(gone)} from Controller'
        c.event(gone, 'Normal', 'RemovingNode', text)


async def _listen(c: Ctx, monitor: Monitor, node: Obj, now: float) -> Obj:
    """Check a node's heartbeat, and return the node.

    Its conditions become Unknown if it has been silent for too long.
    """
    began = c.env.clock.monotonic()
    try:
        return await _hear(c, monitor, node, now)
    finally:
        c.figures.observe(NODE_HEALTH_S, c.env.clock.monotonic() - began)


async def _hear(c: Ctx, monitor: Monitor, node: Obj, now: float) -> Obj:
    uid = str(node['metadata']['uid'])
    lease = c.get(LEASES, f'{LEASE_NAMESPACE}/{name_of(node)}')
    new = uid not in monitor.hearts
    heart = monitor.hearts.setdefault(uid, Heartbeat(since=now))
    heart.observe(node, lease, now)
    if new:  # the previous leader may have failed together with this node: the election counts as silence
        election_s = c.config.lease_duration_s + c.config.retry_period_s
        heart.since -= silent_before_s(lease, c.now(), min(election_s, c.config.node_monitor_grace_period_s / 2))
    if not silent(node, heart, now, c.config.node_monitor_grace_period_s, c.config.node_startup_grace_period_s):
        return node
    asks_first = readiness(node) != 'Unknown' and c.gates.is_enabled('NodeControllerLeaseCircuitBreaker')
    if asks_first and await _has_newer_lease(c, node, lease):
        return node
    status = {**status_of(node), 'conditions': unknown_conditions(node, c.now())}
    if not await c.patch_status(NODES, node, status):
        return node
    log.warning('node fell silent', node=name_of(node))
    return await c.client.get(NODES, name_of(node))


async def _has_newer_lease(c: Ctx, node: Obj, cached: Obj | None) -> bool:
    """Whether the node only seems silent, because the cache of leases is behind the server."""
    try:
        stored = await c.client.get(LEASES, name_of(node), LEASE_NAMESPACE)
    except NotFound:
        return False
    return cached is None or bool(stored['metadata']['resourceVersion'] != cached['metadata']['resourceVersion'])


async def _judge(c: Ctx, monitor: Monitor, node: Obj, now: float) -> None:
    """Emit the events, mark the pods and write the taints that follow from a node's readiness."""
    uid = str(node['metadata']['uid'])
    ready = readiness(node)
    # A live agent reports its own state and that of its pods, also when it is not ready.
    if ready == 'Unknown' and monitor.ready.get(uid) == 'True':
        text = f'Node {name_of(node)} status is now: NodeNotReady'
        c.event(node, 'Normal', 'NodeNotReady', text)
    if ready == 'Unknown':
        await _mark_pods(c, node)
    monitor.ready[uid] = ready
    eviction = eviction_of(node, monitor.all_down, monitor.limiter, monitor.rates, now)
    labels = missing_beta_labels(node)
    if labels:
        node = await c.patch(NODES, node, {'metadata': {'labels': labels}})
    taints = wanted_taints(node, eviction, c.now())
    if taints is not None:
        await c.patch(NODES, node, {'spec': {'taints': taints or None}})
        if eviction == 'now':
            c.figures.count(NODE_EVICTIONS, zone_of(node))


async def _mark_pods(c: Ctx, node: Obj) -> None:
    """Mark the pods of an unready node as unready, since its agent cannot."""
    for pod in c.indexed(PODS, by_node, name_of(node)):
        status = not_ready_pod_status(pod, c.now())
        if status is None:
            continue
        c.event(pod, 'Warning', 'NodeNotReady', 'Node is not ready')
        try:
            await c.patch_status(PODS, pod, status)
        except NotFound, Conflict:
            continue
