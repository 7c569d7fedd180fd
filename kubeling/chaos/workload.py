"""What `kctl chaos run` does in its namespace: it writes and watches at each API server, and scales a Deployment."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from kclient.api import Client
from kclient.errors import ApiError, NotFound
from kclient.kubeconfig import load
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NAMESPACES, PODS
from kcore.meta.objects import Obj, name_of
from kubeling.chaos.cases import LARGE_BYTES
from kubeling.chaos.churn import Churn, deployment, judge_watches
from kubeling.chaos.timeline import Timeline
from kubeling.cluster.settings.layout import Layout, host_and_port

LABEL = 'kubeling.dev/chaos'
WRITE_PAUSE_S = 0.1
POLL_S = 0.2
REMOVAL_S = 60.0
"""The longest wait for the namespace to go."""


class Workload:
    """The clients of a run."""

    def __init__(self, churns: Mapping[str, Churn]) -> None:
        self.churns = churns
        """The writer and the watcher of each API server, by its name."""

    async def scale(self, churn: Churn, replicas: int) -> None:
        """Give the Deployment a size, and wait until exactly so many pods have reached their nodes."""
        client = churn.client
        wanted = deployment(churn.namespace, replicas)

        async def has_converged() -> bool:
            pods = await client.list(PODS, churn.namespace)
            live = [pod for pod in pods if not pod['metadata'].get('deletionTimestamp')]
            return len(live) == replicas and all(map(_is_handled, live))

        await churn.insist(
            lambda: client.patch(
                DEPLOYMENTS, name_of(wanted), wanted, churn.namespace, kind='apply', field_manager='chaos'
            )
        )
        await churn.insist(has_converged)

    async def write_large(self, churn: Churn) -> None:
        """Create a large ConfigMap, and delete it."""
        metadata = {'generateName': 'large-', 'namespace': churn.namespace}
        large = {'metadata': metadata, 'data': {'value': churn.client.env.rng.randbytes(LARGE_BYTES // 2).hex()}}
        created = await churn.insist(lambda: churn.client.create(CONFIGMAPS, large))
        with contextlib.suppress(ApiError):  # it goes with the namespace then
            await churn.client.delete(CONFIGMAPS, name_of(created), churn.namespace)

    async def judge(self, patience_s: float) -> dict[str, int]:
        """After the writers have ended: count what is lost or wrong at any API server. Raises TimeoutError."""
        churns = list(self.churns.values())
        last = await churns[0].finish()
        figures = Counter[str]()
        for churn in churns:
            await churn.watch_through(last, patience_s)
        states = [await churn.listed() for churn in churns]
        for churn in churns:
            figures['lost'] += len(set().union(*map(churn.lost_in, states)))
            figures['stale reads'] += churn.stale_reads
        watches = [watch for churn in churns for watch in churn.watches]
        # A writer learns no revision for a deletion or an unanswered write.
        # So each watch must also have every revision that another watch has seen.
        known = set().union(*(churn.written for churn in churns), *(watch.seen for watch in watches))
        return {**figures, **judge_watches(watches, sorted(known))}


def _is_handled(pod: Obj) -> bool:
    """Whether a node has reported on the pod, or the scheduler has found none for it. It needs no image for that."""
    status = pod.get('status', {})
    reasons = [condition.get('reason') for condition in status.get('conditions', ())]
    return bool(status.get('containerStatuses')) or 'Unschedulable' in reasons


@contextlib.asynccontextmanager
async def workload(layout: Layout, env: Env, timeline: Timeline) -> AsyncIterator[Workload]:
    """Make a namespace and watch it, and remove it after the block. Raises ClusterError, ApiError, TimeoutError."""
    config = load(layout.kubeconfig, env)
    servers = layout.settings.apis if layout.in_terminals else 1
    async with contextlib.AsyncExitStack() as stack:
        any_server = await stack.enter_async_context(Client(config, env, user_agent='chaos'))
        metadata = {'generateName': 'kubeling-chaos-', 'labels': {LABEL: 'run'}}
        namespace = name_of(await any_server.create(NAMESPACES, {'metadata': metadata}))
        stack.push_async_callback(_remove_namespaces, any_server)
        churns = {}
        for n in range(1, servers + 1):
            one_server = replace(config, servers=(f'https://{host_and_port(layout.address("api", n))}',), origin=None)
            client = await stack.enter_async_context(Client(one_server, env, user_agent='chaos'))
            churn = churns[f'api-{n}'] = Churn(client, namespace, timeline.writes.append, WRITE_PAUSE_S)
            stack.push_async_callback(tasks.stop, tasks.start_detached('watch', churn.watch()))
        yield Workload(churns)


async def _remove_namespaces(client: Client) -> None:
    """Delete the namespace of this run, and those that killed runs have left."""
    selector = f'{LABEL}=run'
    try:
        async with asyncio.timeout(REMOVAL_S):
            while left := (await client.list(NAMESPACES, label_selector=selector)).items:
                for namespace in left:
                    if not namespace['metadata'].get('deletionTimestamp'):
                        with contextlib.suppress(NotFound):
                            await client.delete(NAMESPACES, name_of(namespace))
                await asyncio.sleep(POLL_S)
    except (ApiError, TimeoutError) as e:
        why = str(e) or 'it is still terminating'
        print(f'! the namespace with the label {selector} is left ({why}); the next run removes it', flush=True)
