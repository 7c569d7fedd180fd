"""One acting manager: no manager decides on a write while another holds the Lease.

A write that was sent in time can arrive at any later time, so its arrival alone proves nothing. Each Deployment here
has the time of its creation in its name, and so have its ReplicaSet, its pod and their Events. A write to one of these
was decided between that time and its arrival, which the audit log has. The writer must have led at some moment between
the two. All these times come from the clock of one machine.
"""

import asyncio
import contextlib
import math
import re
import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import orjson

from kcontrol.manager import MANAGER_LEASE, SCHEDULER_LEASE
from kcore.meta.gvk import DEPLOYMENTS
from kcore.meta.objects import Obj, name_of
from kcore.meta.times import parse_time
from kubeling.chaos.churn import deployment
from kubeling.cluster.plan import MANAGER, SCHEDULER
from scripts.chaos_runs.guarantees.patience import Patient
from scripts.chaos_runs.guarantees.tail import Tail
from scripts.chaos_runs.guarantees.tally import Tally

LEASE_OF_USER = {MANAGER.user: MANAGER_LEASE, SCHEDULER.user: SCHEDULER_LEASE}
AUDIT_LOG = 'audit.log'
WORK = re.compile(r'work-(\d+)')
"""The beginning of the names of the work. The number is in milliseconds since the epoch."""
PAUSE_S = 1.0
KEPT = 3
"""How many Deployments exist at a time."""


class ManagerWrite(NamedTuple):
    """A write that a manager has sent, whether or not it succeeded."""

    manager: str
    lease: str
    what: str
    caused_at: float
    arrived_at: float


class Term(NamedTuple):
    """The time from a manager's attempt to take a Lease until the next holder's."""

    manager: str
    lease: str
    began: float
    ended: float = math.inf


class Freeze(NamedTuple):
    """A time in which a manager could decide nothing."""

    manager: str
    began: float
    ended: float


def audit_variables(directory: Path) -> dict[str, str]:
    """Write an audit policy for the managers' writes. Returns the environment that gives it to the API servers."""
    verbs = ['create', 'update', 'patch', 'delete']
    rule = {'level': 'Metadata', 'users': list(LEASE_OF_USER), 'verbs': verbs, 'namespaces': ['default']}
    policy = {'apiVersion': 'audit.k8s.io/v1', 'kind': 'Policy', 'omitStages': ['RequestReceived'], 'rules': [rule]}
    file = directory / 'audit-policy.json'
    file.write_bytes(orjson.dumps(policy))
    return {
        'KAPI_AUDIT_POLICY_FILE': str(file),
        'KAPI_AUDIT_LOG_PATH': str(directory / AUDIT_LOG),
        'KAPI_AUDIT_LOG_MAXSIZE': '1000000',  # a `Tail` cannot follow a rotation
    }


class AuditLogs:
    """The audit logs of all API processes."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._tails: dict[Path, Tail] = {}

    def new_writes(self) -> Iterator[ManagerWrite]:
        """The writes to the work that were logged since the last call."""
        for path in self._directory.glob(f'{AUDIT_LOG}*'):
            for line in self._tails.setdefault(path, Tail(path)).lines():
                with contextlib.suppress(orjson.JSONDecodeError):  # a kill can tear a line
                    yield from _write_in(orjson.loads(line))


def _write_in(event: Obj) -> Iterator[ManagerWrite]:
    target = event['objectRef']
    work = WORK.match(target.get('name', ''))
    if work:
        yield ManagerWrite(
            manager=event['userAgent'].rpartition('/')[2],
            lease=LEASE_OF_USER[event['user']['username']],
            what=f'{event["verb"]} {target["resource"]}/{target["name"]}',
            caused_at=int(work[1]) / 1000,
            arrived_at=parse_time(event['requestReceivedTimestamp']).timestamp(),
        )


async def make_work(api: Patient, done: asyncio.Event) -> None:
    """Create and delete Deployments until `done`. Their pods fit no node, so they cost the agents nothing."""
    made: deque[Obj] = deque()
    while not done.is_set():
        name = f'work-{int(time.time() * 1000)}'
        spec = deployment('default', 1)['spec']
        spec['selector']['matchLabels']['work'] = spec['template']['metadata']['labels']['work'] = name
        spec['template']['spec']['nodeSelector'] = {'chaos.kubeling.dev/nowhere': ''}
        made.append(await api.create(DEPLOYMENTS, {'metadata': {'name': name}, 'spec': spec}))
        if len(made) > KEPT:
            await api.delete(DEPLOYMENTS, made.popleft())
        await asyncio.sleep(PAUSE_S)
    for obj in made:
        await api.delete(DEPLOYMENTS, obj)


def terms_in(leases: Iterable[Obj]) -> list[Term]:
    """The terms that the stored versions of Leases show. The first holder of each has led since before the record."""
    ended = []
    current: dict[str, Term] = {}
    for lease in leases:
        name = name_of(lease)
        holder = lease['spec'].get('holderIdentity')
        if name not in current:
            current[name] = Term(holder, name, -math.inf)
        elif holder and holder != current[name].manager:
            acquired_at = parse_time(lease['spec']['acquireTime']).timestamp()
            ended.append(current[name]._replace(ended=acquired_at))
            current[name] = Term(holder, name, acquired_at)
    return [*ended, *current.values()]


def judge_writes(
    writes: Iterable[ManagerWrite], terms: Sequence[Term], freezes: Sequence[Freeze], tally: Tally
) -> None:
    for write in writes:
        tally.checked['writes of managers checked'] += 1
        thaws = (f.ended for f in freezes if f.manager == write.manager and f.began <= write.caused_at)
        earliest = max((write.caused_at, *thaws))
        own = (term for term in terms if (term.manager, term.lease) == (write.manager, write.lease))
        if not any(term.began <= write.arrived_at and earliest <= term.ended for term in own):
            tally.found('deposed manager wrote', f'{write.manager} sent `{write.what}` without the Lease {write.lease}')
