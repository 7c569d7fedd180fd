"""`kctl drain`: cordon nodes, evict their pods, and wait until those are gone.

Source of the rules and texts: kubectl pkg/cmd/drain and pkg/drain.

Irreversible: pods are evicted by their uid, once the node is cordoned and a complete list has no pod that the flags do
not allow.
"""

from typing import Any

import click

from kclient.blocking.errors import CommandError, ObjectFailures
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.selectors import SelectorError, parse_label_selector
from kctl.verbs import cordon
from kctl.verbs.drain import filters
from kctl.verbs.drain.removal import Removal
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import PAGE, Selection
from kubeling.text.durations import parse_seconds


@click.command('drain', cls=Verb)
@with_session
@cordon.NODE_NAMES
@flags.SELECTOR
@click.option('--ignore-daemonsets', is_flag=True, help='Go on, and leave the pods of DaemonSets.')
@click.option('--delete-emptydir-data', is_flag=True, help='Also evict pods with an emptyDir, whose data is lost.')
@click.option('--force', is_flag=True, help='Also evict pods that no controller will replace.')
@click.option('--pod-selector', default='', help='Only the pods with these labels.')
@click.option('--disable-eviction', is_flag=True, help='Delete the pods, whatever their PodDisruptionBudgets say.')
@click.option('--grace-period', type=int, default=-1, help='Seconds in which each pod must end; negative: its own.')
@click.option('--timeout', default='0s', help='Give up on a node after this long; 0: no limit.')
@click.option(
    '--skip-wait-for-delete-timeout',
    'overdue_s',
    type=int,
    default=0,
    help='Leave a pod that should have ended more than this many seconds ago; 0: wait for it.',
)
@click.option('--chunk-size', type=int, default=PAGE, help='Pods in each page of the list; 0: one page.')
@writing.DRY_RUN
def command(session: Session, **options: Any) -> None:
    """Cordon nodes and evict their pods: `drain node-1 --ignore-daemonsets`. `uncordon` takes a node back."""
    timeout_s = parse_seconds(options['timeout'])
    try:
        parse_label_selector(options['pod_selector'])
    except SelectorError:
        raise CommandError('--pod-selector=<pod_selector> must be a valid label selector') from None
    # All nodes come first, so that no pod moves to the next one. A node that cannot be cordoned ends the command.
    nodes = cordon.set_unschedulable(session, options, unschedulable=True)
    failed: dict[str, list[Exception]] = {}
    for node in nodes:
        try:
            problems = _drain(session, node, options, timeout_s)
        except ApiError as e:
            problems = [e]
        if problems:
            failed[node] = problems
            warn(f'error: unable to drain node "{node}" due to error: {_in_one_line(problems)}, continuing command...')
        else:
            say(f'node/{node} drained{writing.SUFFIXES[options["dry_run"]]}')
    if failed:
        warn('\n '.join(['There are pending nodes to be drained:', *failed]))
        raise ObjectFailures([problem for problems in failed.values() for problem in problems])


def _drain(session: Session, node: str, options: dict[str, Any], timeout_s: float) -> list[Exception]:
    """Remove the pods of one node, and return what went wrong. One pod that may not go keeps them all."""
    selection = Selection(session.catalog.find('pods'), None, options['pod_selector'], f'spec.nodeName={node}')
    pages = selection.pages(session, {'limit': options['chunk_size']})
    pods = [pod for page in pages for pod in selection.items(page)]
    clock = Env.real().clock
    choice = filters.choose(session.http, pods, options, clock.wall())
    if choice.refusals:
        return [CommandError(f'cannot delete {text}') for text in choice.refusals]
    if choice.warnings:
        warn(f'Warning: {"; ".join(choice.warnings)}')
    if options['dry_run'] == 'client':
        for pod in choice.leaving:
            say(f'evicting pod {filters.full_name(pod)} (dry run)')
        return []
    failures = Removal(session.http, options, clock).remove(choice.leaving, timeout_s)
    if failures:
        heading = (
            f'There are pending pods in node "{node}" when an error occurred: {_in_one_line([*failures.values()])}'
        )
        warn('\npod/'.join([heading, *(name for _, name in failures)]))
    return [*failures.values()]


def _in_one_line(problems: list[Exception]) -> str:
    return str(problems[0]) if len(problems) == 1 else f'[{", ".join(map(str, problems))}]'
