"""`kctl federation join | leave | status`. The current context is the hub."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore import imports
from kcore.columns import aligned
from kcore.contracts.federation import BINDINGS, CLUSTER_OVERRIDES, CLUSTER_POLICIES, MEMBERS, OVERRIDES, POLICIES
from kcore.env import Env
from kcore.meta import names
from kcore.meta.objects import Obj, condition_is, deleting, get_condition, key_of, name_of, status_of
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, with_session
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.text.durations import parse_seconds


@click.group('federation', cls=SuggestingGroup)
def command() -> None:
    """Run workloads and Services across several clusters."""


@command.command('join', cls=Verb)
@with_session
@click.argument('member', metavar='CONTEXT')
@click.option('--name', help='Name of the member. Default: that of the context, without "kubeling-".')
@click.option('--member-kubeconfig', help="The kubeconfig that has CONTEXT. Default: the hub's.")
@click.option('--server', 'servers', multiple=True, help="URL at which the hub reaches it. Default: the context's.")
@click.option('--label', 'pairs', multiple=True, metavar='KEY=VALUE', help='A label for policies to select.')
@click.option('--timeout', default='30s', show_default=True, help='How long to wait for the member to be ready.')
def join(
    session: Session,
    member: str,
    *,
    name: str | None,
    member_kubeconfig: str | None,
    servers: Sequence[str],
    pairs: Sequence[str],
    timeout: str,
) -> None:
    """Make the cluster of CONTEXT a member. The hub becomes cluster-admin in it."""
    with imports.quickly():
        from kubeling.cluster.federation import joining  # noqa: PLC0415

    labels = dict(pair.partition('=')[::2] for pair in pairs)
    if names.labels(labels) or not all('=' in pair for pair in pairs):
        raise CommandError('--label takes a Kubernetes label, such as region=eu')
    if not all(server.startswith('https://') for server in servers):
        raise CommandError('--server takes a URL, such as https://km1:6443')
    name = name or re.sub(r'[^a-z0-9]+', '-', member.lower()).strip('-').removeprefix('kubeling-')
    other = Session(GlobalFlags(member_kubeconfig or session.flags.kubeconfig, member))
    # The kubeconfig of `kctl server` starts with the machine's own balancer. Elsewhere that is another cluster's.
    routed = tuple(url for url in other.config.servers if '://127.' not in url)
    other.config = replace(other.config, servers=routed or other.config.servers)
    _run(
        partial(joining.join, name=name, servers=servers, labels=labels, timeout_s=parse_seconds(timeout)),
        session,
        other,
    )
    say(f'member {name} joined')


@command.command('leave', cls=Verb)
@with_session
@click.argument('name')
@click.option('--keep', is_flag=True, help='Leave its copies running.')
@click.option('--force', is_flag=True, help='Do not contact the member. Everything in it stays.')
@click.option('--timeout', default='6m', show_default=True, help='How long to wait for its copies to go.')
def leave(session: Session, name: str, *, keep: bool, force: bool, timeout: str) -> None:
    """Move a member's share to the others, delete its copies, and remove it."""
    with imports.quickly():
        from kubeling.cluster.federation import joining  # noqa: PLC0415

    _run(partial(joining.leave, name=name, keep=keep, force=force, timeout_s=parse_seconds(timeout)), session)
    say(f'member {name} left' + (f"; run {joining.REVOKE} in it to revoke the hub's access" if force else ''))


def _run(step: Callable[..., Awaitable[None]], *sessions: Session) -> None:
    """Call `step` with a client for each session."""
    with imports.quickly():
        from kclient.api import Client  # noqa: PLC0415
        from kclient.errors import ClientError  # noqa: PLC0415

    async def main() -> None:
        async with contextlib.AsyncExitStack() as stack:
            configs = [replace(s.config, acting_as=s.acting_as, origin=None) for s in sessions]
            await step(*[await stack.enter_async_context(Client(c, Env.real(), user_agent='kctl')) for c in configs])

    try:
        asyncio.run(main())
    except ClientError as e:
        raise CommandError(str(e)) from None


@command.command('status', cls=Verb)
@with_session
def status(session: Session) -> None:
    """Show the members, and the copies of each template."""
    try:
        members = session.http.get(MEMBERS.path())['items']
    except ApiError as e:
        if e.code != 404:
            raise
        raise CommandError('this cluster is not a hub; `kctl federation join CONTEXT` adds its first member') from None
    say(aligned([('MEMBER', 'STATUS', 'NODES', 'SERVER', 'MESSAGE'), *map(_member_row, members)]))
    bindings = session.http.get(BINDINGS.path(session.flags.namespace))['items']
    rows = [row for binding in bindings for row in _copy_rows(binding)]
    if rows:
        say('\n' + aligned([('NAMESPACE', 'TEMPLATE', 'MEMBER', 'READY', 'HEALTH', 'MESSAGE'), *rows]))
    for kind in (POLICIES, CLUSTER_POLICIES, OVERRIDES, CLUSTER_OVERRIDES):
        for policy in session.http.get(kind.path(session.flags.namespace if kind.namespaced else None))['items']:
            fault = _fault(policy, 'Valid')
            if fault:
                say(f'\n{kind.kind} {key_of(policy)}: {fault}')


def _fault(obj: Obj, kind: str) -> str:
    return '' if condition_is(obj, kind) else str((get_condition(obj, kind) or {}).get('message', ''))


def _member_row(member: Obj) -> tuple[str, ...]:
    state = ('Ready' if condition_is(member, 'Ready') else 'NotReady') + (',Leaving' if deleting(member) else '')
    summary = status_of(member).get('nodeSummary')
    nodes = '{readyNum}/{totalNum}'.format(**summary) if summary else '-'
    return name_of(member), state, nodes, member['spec']['apiEndpoints'][0], _fault(member, 'Ready')


def _copy_rows(binding: Obj) -> Iterator[tuple[str, ...]]:
    spec = binding['spec']
    template = spec['key'].split('/')[1] or '-', f'{spec["resource"]["kind"].lower()}/{spec["resource"]["name"]}'
    fault = _fault(binding, 'Scheduled')
    if fault:
        yield *template, '-', '-', '-', fault
    shares = {entry['name']: entry.get('replicas', 0) for entry in spec.get('clusters', ())}
    notes = {entry['name']: 'waits for its replacements' for entry in spec.get('evicting', ())}
    for item in status_of(binding).get('aggregatedStatus', ()):
        name = item['clusterName']
        ready = f'{status_of(item).get("readyReplicas", 0)}/{shares.get(name, 0)}' if 'replicas' in spec else '-'
        unseen = 'no controller of the member has seen it' if item['applied'] and item['health'] == 'Unknown' else ''
        yield *template, name, ready, item['health'], item.get('appliedMessage') or notes.get(name, unseen)
