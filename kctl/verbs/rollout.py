"""`kctl rollout status | history | restart | undo | pause | resume`, of Deployments, StatefulSets and DaemonSets."""

from collections.abc import Callable
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kcore.meta.objects import Obj, spec_of
from kcore.meta.times import format_time
from kctl.verbs.lib import flags, rollouts, writing
from kctl.verbs.lib.describers.page import tabulate
from kctl.verbs.lib.session import Family, Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, objects
from kctl.verbs.lib.watching import states
from kubeling.text.durations import parse_seconds

_chosen: Callable[[Any], Any] = flags.together(flags.ARGS, flags.FILES, flags.SELECTOR)


@click.group('rollout', cls=Family)
def command() -> None:
    """Manage the rollout of a resource."""


def _workloads(session: Session, options: dict[str, Any]) -> list[tuple[Target, Obj]]:
    found = objects(session, options, bare=True)
    if not found and not session.failures:
        warn(f'No resources found in {session.namespace} namespace.')
    return found


@command.command('status', cls=Verb)
@with_session
@_chosen
@click.option('-w', '--watch/--no-watch', default=True, help='Wait until the rollout is done.')
@click.option('--timeout', default='0s', help='0: no limit.')
@click.option('--revision', type=int, default=0, help='Fail if a Deployment has another revision than this.')
def status(session: Session, watch: bool, timeout: str, revision: int, **options: Any) -> None:
    """Follow a rollout until it is complete."""
    limit = parse_seconds(timeout) or None
    for target, _ in _workloads(session, options):
        said = ''
        for obj in states(session, target, limit):
            if obj is None:
                raise CommandError('object has been deleted')
            text, done = rollouts.progress(obj, revision)
            if text != said:
                said = text
                say(said)
            if done or not watch:
                break
        else:
            raise CommandError('timed out waiting for the condition')


@command.command('restart', cls=Verb)
@with_session
@_chosen
@writing.OUTPUT
def restart(session: Session, **options: Any) -> None:
    """Replace all pods, as a rollout."""
    note = {'kubectl.kubernetes.io/restartedAt': format_time(Env.real().clock.wall())}

    def change(obj: Obj) -> Obj | str:
        if obj['kind'] not in rollouts.KINDS:
            return 'restarting is not supported'
        if spec_of(obj).get('paused'):
            return "can't restart paused deployment (run rollout resume first)"
        return {'template': {'metadata': {'annotations': note}}}

    _patch_all(session, options, change, 'restarted')


@command.command('pause', cls=Verb)
@with_session
@_chosen
@writing.OUTPUT
def pause(session: Session, **options: Any) -> None:
    """Pause the rollouts of a Deployment."""

    def change(obj: Obj) -> Obj | str:
        if obj['kind'] != 'Deployment':
            return 'pausing is not supported'
        return 'is already paused' if spec_of(obj).get('paused') else {'paused': True}

    _patch_all(session, options, change, 'paused')


@command.command('resume', cls=Verb)
@with_session
@_chosen
@writing.OUTPUT
def resume(session: Session, **options: Any) -> None:
    """Resume the rollouts of a paused Deployment."""

    def change(obj: Obj) -> Obj | str:
        if obj['kind'] != 'Deployment':
            return 'resuming is not supported'
        return {'paused': None} if spec_of(obj).get('paused') else 'is not paused'

    _patch_all(session, options, change, 'resumed')


def _patch_all(session: Session, options: dict[str, Any], change: Callable[[Obj], Obj | str], done: str) -> None:
    """Patch each workload. change: returns the patch of an object's spec, or why there is none."""
    writer = writing.Writer(session, options, 'kctl-rollout')
    for target, obj in _workloads(session, options):
        with session.going_on():
            spec = change(obj)
            if isinstance(spec, str):
                raise CommandError(f'{target.known.resource.qualified} "{target.name}" {spec}')
            writer.report(writer.patch(target.path, 'strategic', {'spec': spec}, obj), done)


@command.command('history', cls=Verb)
@with_session
@_chosen
@click.option('--revision', type=int, default=0, help='Show the pod template of this revision.')
def history(session: Session, revision: int, **options: Any) -> None:
    """List the revisions."""
    for target, obj in _workloads(session, options):
        found = rollouts.revisions(session, obj)
        title = f'{target.label} with revision #{revision}' if revision else f'{target.label} '
        if not found:
            say(f'{title}\nNo rollout history found.')
        elif not revision:
            rows = [f'{number}\t{rollouts.cause(each) or "<none>"}' for number, each in sorted(found.items())]
            say(f'{title}\n' + tabulate(['REVISION\tCHANGE-CAUSE', *rows]) + '\n')
        elif revision in found:
            say(f'{title}\n{rollouts.describe_template(found[revision], with_cause=True)}')
        else:
            raise CommandError('unable to find the specified revision')


@command.command('undo', cls=Verb)
@with_session
@_chosen
@click.option('--to-revision', type=int, default=0, help='0: the one before.')
@writing.DRY_RUN
@writing.OUTPUT
def undo(session: Session, to_revision: int, **options: Any) -> None:
    """Go back to an earlier revision."""
    writer = writing.Writer(session, options)
    for target, obj in _workloads(session, options):
        with session.going_on():
            found = rollouts.revisions(session, obj)
            if not to_revision and len(found) < 2:
                raise CommandError(f'no rollout history found for {obj["kind"].lower()} "{target.name}"')
            number = to_revision or sorted(found)[-2]
            if number not in found:
                raise CommandError(f'unable to find specified revision {number} in history')
            if writer.offline:
                writer.report(obj, rollouts.describe_template(found[number]))
            elif spec_of(obj).get('paused'):
                advice = "resume it first with 'kctl rollout resume' and try again"
                raise CommandError(f'you cannot rollback a paused deployment; {advice}')
            elif change := rollouts.way_back(obj, found[number]):
                writer.report(writer.patch(target.path, *change, obj), 'rolled back')
            else:
                writer.report(obj, f'skipped rollback (current template already matches revision {number})')
