"""`kctl delete`: by name, by selector, by manifest; waits until the objects are gone."""

import threading
from collections.abc import Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.terminal import heed_hangup
from kctl.verbs.lib import flags
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, objects, refuse_names
from kctl.verbs.lib.writing import DRY_RUN, SUFFIXES
from kubeling.text.durations import parse_seconds

POLL_S = 0.1
"""The first pause between checks whether an object is gone. It doubles up to a second."""
PROPAGATION = {'background': 'Background', 'foreground': 'Foreground', 'orphan': 'Orphan'}
FORMER_CASCADES = dict.fromkeys(flags.TRUE, 'background') | dict.fromkeys(flags.FALSE, 'orphan')
IMMEDIATE = (
    'Warning: Immediate deletion does not wait for confirmation that the running resource has been terminated. '
    'The resource may continue to run on the cluster indefinitely.'
)
CASCADE = click.option(
    '--cascade',
    cls=flags.Option,
    alone='background',
    default='background',
    help='How dependents are deleted: background, foreground or orphan.',
)


@click.command('delete', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.KUSTOMIZE
@flags.SELECTOR
@flags.FIELD_SELECTOR
@flags.ALL
@flags.ALL_NAMESPACES
@click.option('--grace-period', type=int, default=-1, help='Seconds; 0 only with --force.')
@click.option('--now', is_flag=True, help='Same as --grace-period=1.')
@click.option('--force', is_flag=True, help='With --grace-period=0: do not wait for the node to confirm.')
@CASCADE
@click.option('--wait/--no-wait', default=True, help='Wait until the objects are gone.')
@click.option('--timeout', default='0s', help='Give up waiting after this long; 0 waits for ever.')
@click.option('--ignore-not-found', is_flag=True, help='A missing object is no error.')
@DRY_RUN
@click.option('-o', '--output', default='', help='name prints only TYPE/NAME.')
def command(session: Session, **options: Any) -> None:
    """Delete objects: `delete pod x`, `delete -f file`, `delete pods -l app=x`."""
    if options['output'] not in ('', 'name'):
        raise CommandError(f"unexpected -o output mode: {options['output']}. We only support '-o name'")
    deadline = parse_seconds(options['timeout'])
    body = _options(options)
    if options['all_']:  # most other verbs ignore --all beside names
        refuse_names(options['args'])
    targets = [target for target, _ in objects(session, options, read=False)]
    if session.flags.namespace and not options['all_namespaces'] and any(not t.namespace for t in targets):
        warn('Warning: deleting cluster-scoped resources, not scoped to the provided namespace')
    may_be_missing = any(options[flag] for flag in ('ignore_not_found', 'all_', 'selector', 'field_selector'))
    deleted: list[tuple[Target, str]] = []
    for target in targets:
        with session.going_on(target.doing('deleting'), missing_ok=may_be_missing):
            if options['dry_run'] != 'client':
                deleted.append((target, uid_in(session.http.call('DELETE', target.path, None, body))))
            say(sentence(target, options))
    if not targets and not session.failures:
        say('No resources found')
    if options['wait'] and options['dry_run'] == 'none' and not session.failures:
        heed_hangup()
        await_gone(session, deleted, deadline)


def _options(options: dict[str, Any]) -> Obj:
    """The DeleteOptions for the command's flags. Raises CommandError."""
    if options['now'] and options['grace_period'] != -1:
        raise CommandError('--now and --grace-period cannot be specified together')
    policy = propagation_policy(options['cascade'])
    grace = 1 if options['now'] else options['grace_period']
    if options['force'] and grace > 0:
        raise CommandError('--force and --grace-period greater than 0 cannot be specified together')
    if options['force']:
        grace = 0
        warn(IMMEDIATE)
    elif grace == 0:
        grace = 1  # as kubectl: zero would leave the process behind
    body: Obj = {'kind': 'DeleteOptions', 'apiVersion': 'v1', 'propagationPolicy': policy}
    body |= {'dryRun': ['All']} if options['dry_run'] == 'server' else {}
    return body | ({'gracePeriodSeconds': grace} if grace >= 0 else {})


def propagation_policy(given: str) -> str:
    """The policy for the value of --cascade. Raises CommandError."""
    cascade = FORMER_CASCADES.get(given, given)
    if cascade != given:
        warn(f'warning: --cascade={given} is deprecated (boolean value) and can be replaced with --cascade={cascade}.')
    if cascade not in PROPAGATION:
        raise CommandError(f'invalid cascade value ({given}). Must be "background", "foreground", or "orphan"')
    return PROPAGATION[cascade]


def sentence(target: Target, options: dict[str, Any]) -> str:
    """The line that reports a deletion."""
    if options['output'] == 'name':
        return target.label
    how = 'force deleted' if options['force'] else 'deleted'
    where = f' from {target.namespace} namespace' if target.namespace else ''
    return f'{target.known.label} "{target.name}" {how}{where}{SUFFIXES[options["dry_run"]]}'


def uid_in(answer: Obj) -> str:
    """The uid of the object that a deletion has answered with, or about."""
    if answer.get('kind') == 'Status':
        return str((answer.get('details') or {}).get('uid') or '')
    return str((answer.get('metadata') or {}).get('uid') or '')


def await_gone(session: Session, deleted: Sequence[tuple[Target, str]], deadline: float) -> None:
    """Wait until each object with its uid is gone, or without a uid until its name is free. Raises CommandError."""
    clock = Env.real().clock
    idle = threading.Event()
    give_up = clock.monotonic() + deadline if deadline else None
    for target, uid in deleted:
        pause = POLL_S
        while _there(session, target, uid):
            if give_up is not None and clock.monotonic() >= give_up:
                raise CommandError(
                    f'timed out waiting for the condition on {target.known.resource.plural}/{target.name}'
                )
            idle.wait(pause)
            pause = min(1.0, pause * 2)


def _there(session: Session, target: Target, uid: str) -> bool:
    try:
        found = session.http.get(target.path)
    except ApiError as e:
        if e.code in (403, 404):  # who may delete but not read has nothing to wait for
            return False
        raise
    return not uid or found['metadata'].get('uid') == uid
