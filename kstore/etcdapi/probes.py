"""The pages for probes: `/health`, `/livez`, `/readyz` and `/version` as in etcd, and our own `/ready`.

Source: etcd's server/etcdserver/api/etcdhttp/health.go.
"""

import asyncio
from collections.abc import Mapping

import orjson

from kcore.etcd import CLUSTER_VERSION, ETCD_VERSION
from kstore.errors import StoreError
from kstore.etcdapi.pages import JSON, NOT_FOUND, Page
from kstore.member.member import Member

HEALTH_TIMEOUT_S = 2.0
"""A linearizable read that takes longer makes a member unhealthy."""
CHECKS = {
    'livez': ('serializable_read',),
    'readyz': ('data_corruption', 'serializable_read', 'linearizable_read', 'non_learner'),
}
_STARTING = 'this member is starting'


async def page(member: Member, path: str, query: Mapping[str, list[str]], *, heeds_alarms: bool) -> Page:
    """Answer a health probe. With `heeds_alarms` an alarm fails `/health`; on the `--http` port it does not."""
    excluded = query.get('exclude', [])
    match path.split('/')[1:]:
        case ['health']:
            raised = [name for name in _alarms(member) if name not in excluded and heeds_alarms]
            if raised or query.get('serializable') == ['true']:
                return _health(f'ALARM {raised[0]}' if raised else await _problem(member, 'serializable_read'))
            if not member.node.leader_id:
                return _health('RAFT NO LEADER')
            problem = await _problem(member, 'linearizable_read')
            return _health(problem and f'RANGE ERROR:{problem}')
        case ['ready']:
            return _health(_unready(member))
        case ['version']:
            return Page(200, orjson.dumps({'etcdserver': ETCD_VERSION, 'etcdcluster': CLUSTER_VERSION}), JSON)
        case [root] if root in CHECKS:
            checks = [check for check in CHECKS[root] if check not in excluded]
        case [root, check] if check in CHECKS.get(root, ()):
            checks = [check]
        case _:
            return NOT_FOUND
    problems = {check: await _problem(member, check) for check in checks}
    lines = ''.join(f'[-]{check} failed: {why}\n' if why else f'[+]{check} ok\n' for check, why in problems.items())
    if any(problems.values()):
        return Page(503, f'{lines}\n'.encode())
    return Page(200, f'{lines if "verbose" in query else ""}ok\n'.encode())


def _health(reason: str) -> Page:
    body = orjson.dumps({'health': 'false' if reason else 'true', 'reason': reason})
    return Page(503 if reason else 200, body, JSON)


def _alarms(member: Member) -> list[str]:
    """The member's alarms under etcd's two names."""
    raised = member.status()['alarms'] if member.node.running else []
    return [
        name for name, ours in (('CORRUPT', {'CORRUPT'}), ('NOSPACE', {'NOSPACE', 'DISK_FULL'})) if ours & {*raised}
    ]


def _unready(member: Member) -> str:
    if member.verifier.corrupt:
        return member.verifier.corrupt
    if not member.node.running:
        return _STARTING
    if member.node.is_learner:
        return 'this member is a learner'
    return '' if member.node.leader_id else 'no leader is known'


async def _problem(member: Member, check: str) -> str:
    """Why a check fails; empty if it passes."""
    match check:
        case 'data_corruption':
            return 'alarm activated: CORRUPT' if 'CORRUPT' in _alarms(member) else ''
        case 'non_learner':
            return 'not supported for learner' if member.node.is_learner else ''
        case 'serializable_read':
            return '' if member.node.running else _STARTING
    results: asyncio.Queue[StoreError | None] = asyncio.Queue()
    member.barrier.read(results.put_nowait)
    try:
        async with asyncio.timeout(HEALTH_TIMEOUT_S):
            return str(await results.get() or '')
    except TimeoutError:
        return f'a linearizable read took longer than {HEALTH_TIMEOUT_S:g} s'
