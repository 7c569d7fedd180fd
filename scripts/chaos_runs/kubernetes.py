"""`scripts/chaos --kubernetes`: the real kube-apiserver and controller manager run on a store that is being broken.

They reach all members through etcd's protocol. The run fails if a write that the API server acknowledged is lost, if
a watch of the API server misses an event, or if the API server meets an error that etcd would not cause under the same
faults. The truth is a watch through the store's own protocol, which is compared with each member at the end.
"""

import argparse
import asyncio
import contextlib
import random
import re
from collections import Counter
from pathlib import Path

from kclient.api import Client
from kclient.errors import AlreadyExists, NotFound
from kclient.kubeconfig import load
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NAMESPACES, PODS
from kstore.client import StoreClient
from kstore.model import prefix_end
from kubeling.chaos.churn import Change, Churn, deployment, judge_watches
from kubeling.chaos.report import Report
from kubeling.localstore.members import HEAL_S, POLL_S
from scripts.chaos_runs import clock
from scripts.chaos_runs.faults import Torment
from scripts.chaos_runs.record import Record
from scripts.chaos_runs.store import Cluster
from tests.lab import waiting
from tests.lab.upstream import Side, start_api_server, start_manager

NAMESPACE = 'chaos'
PAUSE_S = 0.3
"""The pause between two requests of one client."""
REPLICAS = 3
PREFIX = f'/registry/configmaps/{NAMESPACE}/'.encode()
ETCD_WOULD = re.compile(
    'context (canceled|deadline exceeded)|connection (refused|reset|error)|error reading from server|transport is clos'
    '|broken pipe|the client connection is closing|keepalive ping failed|latest balancer error'
    '|stream terminated by RST_STREAM with error code: CANCEL'
    '|etcdserver: (no leader|request timed out|leader changed|server stopped|rpc not supported for learner'
    '|corrupt cluster|mvcc: database space exceeded|mvcc: required revision has been compacted)'
)
"""The errors that etcd causes too when its members die, pause, are cut off, run out of space or are replaced."""
_STORE_ERROR = re.compile(r'(?:rpc error: code = \w+ desc = |etcdserver: |PrevKv=nil|consistency check failed).*')


def store_errors(text: str) -> tuple[Counter[str], list[str]]:
    """The errors of the store in a log: how often each came that etcd would cause too, and the others."""
    expected = Counter[str]()
    others = []
    for error in _STORE_ERROR.findall(text):
        known = ETCD_WOULD.search(error)
        if known:
            expected[known[0]] += 1
        else:
            others.append(error)
    return expected, others


def judge(churn: Churn, truth: list[Change], states: list[dict[str, int]]) -> dict[str, int]:
    """Count what is lost or wrong. `states` has the revision of each ConfigMap, for each member and the API server."""
    happened = set(truth)
    final = {change.name: change for change in truth}
    live = {name: change.revision for name, change in final.items() if not change.deleted}
    return {
        'lost': len(churn.written - happened) + sum(name in live or name not in final for name in churn.deleted),
        'served wrong': sum(state != live for state in states),
        'stale reads': churn.stale_reads,
        **judge_watches(churn.watches, truth),
    }


async def _keep_deploying(churn: Churn, until: asyncio.Event) -> int:
    """Keep the controllers busy, and return the number of rollouts."""
    rollouts = 0
    while not (rollouts and until.is_set()):
        await _deploy(churn, f'{NAMESPACE}-{rollouts}')
        rollouts += 1
    return rollouts


async def _deploy(churn: Churn, namespace: str) -> None:
    """Create a Deployment in a new namespace, wait for its pods, and delete the namespace."""
    client = churn.client

    async def step() -> bool:
        with contextlib.suppress(AlreadyExists):
            await client.create(NAMESPACES, {'metadata': {'name': namespace}})
        with contextlib.suppress(AlreadyExists):
            await client.create(DEPLOYMENTS, deployment(namespace, REPLICAS))
        await asyncio.sleep(3 * PAUSE_S)
        return len((await client.list(PODS, namespace)).items) == REPLICAS

    async def gone() -> bool:
        with contextlib.suppress(NotFound):
            await client.delete(NAMESPACES, namespace)
            await asyncio.sleep(3 * PAUSE_S)
            return False
        return True

    await churn.insist(step)
    await churn.insist(gone)


async def _follow(client: StoreClient, start: int, truth: list[Change]) -> None:
    async with client.watch(PREFIX, prefix_end(PREFIX), revision=start, prev_kv=False) as stream:
        async for batch in stream:
            truth += [Change(e.kv.mod_revision, _name(e.kv.key), e.type == 'delete') for e in batch.events]


def _name(key: bytes) -> str:
    return key.removeprefix(PREFIX).decode()


async def _start_kubernetes(side: Side, cluster: Cluster) -> None:
    """Start the real API server and controller manager on the store. Raises SetupError."""
    servers = ','.join(f'http://{host}:{port}' for host, port in cluster.endpoints)
    start_api_server(side, servers, '--etcd-compaction-interval=1m')
    await asyncio.to_thread(side.wait_until_ready)
    start_manager(side, '--leader-elect=false')


async def _states(cluster: Cluster, churn: Churn, truth: list[Change]) -> list[dict[str, int]]:
    """Let the store and the watches come to rest, and read the ConfigMaps from each member and the API server."""
    await cluster.recover()
    last = await churn.finish()
    with contextlib.suppress(TimeoutError):  # the judge counts what is missing
        await waiting.until(
            lambda: truth and truth[-1].revision >= last,
            within_s=HEAL_S,
            every_s=POLL_S,
            failure=TimeoutError,
        )
    await churn.watch_through(last, HEAL_S)
    states = [await churn.listed()]
    for member in cluster.members:
        async with cluster.client_of(member, HEAL_S) as client:
            found = await client.range(PREFIX, prefix_end(PREFIX), keys_only=True)
            states.append({_name(kv.key): kv.mod_revision for kv in found.kvs})
    return states


async def drive(args: argparse.Namespace, env: Env, directory: Path) -> Report:
    """Run the faults, and judge what the API server said. Raises SetupError."""
    cluster = Cluster(env, directory, args.stores, ['--compact-age-s=0', *(args.flag or ())])
    record = Record()
    until = asyncio.Event()
    truth = list[Change]()
    torment = Torment(cluster, record, random.Random(args.seed), args.only, args.max_pause)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(cluster.close)
        side = Side('kubernetes', directory, stack.enter_context(contextlib.ExitStack()), args.bin)
        side.program('kube-apiserver')
        await cluster.prepare()
        start = await cluster.recover()
        store = await stack.enter_async_context(StoreClient(cluster.endpoints, env, deadline_s=HEAL_S))
        group = await stack.enter_async_context(asyncio.TaskGroup())
        followers = [tasks.start(group, 'truth', _follow(store, start, truth))]
        await _start_kubernetes(side, cluster)
        client = await stack.enter_async_context(Client(load(side.kubeconfig, env), env, user_agent='chaos'))
        churn = Churn(client, NAMESPACE, record.note, PAUSE_S)
        await churn.insist(lambda: client.create(NAMESPACES, {'metadata': {'name': NAMESPACE}}))
        await churn.insist(lambda: client.get(CONFIGMAPS, 'kube-root-ca.crt', NAMESPACE))  # the controllers work
        followers.append(tasks.start(group, 'watch', churn.watch()))
        record.started = record.last_ack = asyncio.get_running_loop().time()
        stack.enter_context(clock.breaking_until(until, args.seconds))
        record.say(f'Kubernetes runs on {args.stores} members; breaking things for {args.seconds:g} s')
        writers = [tasks.start(group, 'writer', churn.write(f'w{n}')) for n in range(args.writers)]
        rollouts = tasks.start(group, 'rollouts', _keep_deploying(churn, until))
        faults = tasks.start(group, 'faults', torment.run(lambda member: member.address == store.endpoint, until))
        await until.wait()
        clock.judging()
        await asyncio.wait([rollouts, faults])
        await tasks.stop(*writers)
        record.say('comparing the API server and all members')
        figures = judge(churn, truth, await _states(cluster, churn, truth))
        await tasks.stop(*followers)
        side.check()
        log = ''.join(path.read_text(errors='replace') for path in sorted(side.folder.glob('*.log')))
    expected, others = store_errors('\n'.join([log, *churn.errors]))
    figures |= {'errors that etcd would not cause': len(others), 'died by itself': len(cluster.deaths())}
    done = {
        'acknowledged': len(churn.written) + len(churn.deleted),
        'rollouts': rollouts.result(),
        'watch events': f'{sum(len(watch.seen) for watch in churn.watches)}, in {len(churn.watches)} watches',
    }
    notes = {
        'errors that etcd causes too:': ', '.join(f'{kind} {n}' for kind, n in expected.most_common()) or 'none',
        'members replaced': cluster.replaced,
        'longest write unavailability': record.longest_pause(),
    }
    problems = [*others[:10], *cluster.deaths(), *record.timeline.long_pauses(args.max_pause)]
    return Report(done, figures, torment.struck, notes, problems)
