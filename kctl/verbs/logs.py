"""`kctl logs`: of a pod, of a workload's pods, of all pods that a selector matches, or from the log store."""

import queue
import re
import sys
import threading
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any

import click

from kclient.blocking.errors import CommandError, Unreachable, kubectl_text
from kclient.errors import ApiError
from kcore.env import RealClock
from kcore.logql.model import LEVELS, LINES_MAX, NO_ANSWER, SECOND, format_nano, nanoseconds
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kcore.meta.times import parse_time
from kctl.verbs.lib import completing
from kctl.verbs.lib.containers import container_names, default_container, valid_container
from kctl.verbs.lib.logsearch import Line, LogSearch, matchers_of, matching, query_of
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, named
from kctl.verbs.lib.workloads import JOB_NAME, LOGS_WAIT_S, for_logs, jobs_of, pods_of, selector_of
from kubeling.text.durations import parse_seconds

STREAMS_MAX = 5
"""The default of --max-log-requests: the most logs to follow at once. More are an error."""
AROUND = click.IntRange(0, 1000)
SELECTED_TAIL = 10
"""How many lines are shown of each pod that a selector chooses."""
_CONTEXT = ('before_context', 'after_context')


class _Logs(Verb):
    """The `logs` command, which reads `-A` with a number as grep does.

    Without one, it means all namespaces, as for the other verbs.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        for at, (arg, following) in enumerate(pairwise([*args, ''])):
            if arg.startswith('-A') and (arg[2:] or following).isdecimal():
                args[at] = f'--after-context={arg[2:]}'.rstrip('=')
        return super().parse_args(ctx, args)


@click.command('logs', cls=_Logs)
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.pods)
@click.option('-f', '--follow', is_flag=True, help='Keep printing new lines.')
@click.option('-c', '--container', default='', help='Name of the container.')
@click.option('--all-containers', is_flag=True, help='Print the logs of all containers.')
@click.option('--tail', type=int, help='Only this many last lines; -1: all. Default: all, or 10 with a selector.')
@click.option('--since', default='', help='Only newer than this, such as 5m.')
@click.option('--since-time', default='', help='Only after this time (RFC 3339).')
@click.option('-p', '--previous', is_flag=True, help='Print the log of the previous container instance.')
@click.option('--timestamps', is_flag=True, help='Begin each line with its time.')
@click.option('--limit-bytes', type=int, help='Print at most this many bytes.')
@click.option('--prefix', is_flag=True, help='Prefix each line with its pod and container.')
@click.option('-l', '--selector', default='', help='Label selector.')
@click.option(
    '--max-log-requests', type=int, default=STREAMS_MAX, show_default=True, help='Maximum logs to follow at once.'
)
@click.option('--ignore-errors', is_flag=True, help='Continue if a log cannot be read.')
@click.option('--search', metavar='TEXT', help="Search the log store, which also has deleted pods; '': all lines.")
@click.option('-E', '--regexp', is_flag=True, help='The text of --search is a regular expression (RE2).')
@click.option('-i', '--ignore-case', is_flag=True, help='With --search: ignore case.')
@click.option('--level', type=click.Choice(LEVELS, case_sensitive=False), help='Search for this level and higher ones.')
@click.option('-B', '--before-context', type=AROUND, metavar='N', help='Also print N lines before each match.')
@click.option('--after-context', type=AROUND, metavar='N', help='Also print N lines after each match; short: -A N.')
@click.option('-C', '--context-lines', type=AROUND, metavar='N', help='Also print N lines before and after each match.')
@click.option('--until-time', default='', help='With --search: only before this time (RFC 3339).')
@click.option('-A', '--all-namespaces', is_flag=True, help='With --search: all namespaces that you may read.')
def command(session: Session, **options: Any) -> int:
    """Print or search logs: `logs x`, `logs -f deploy/hello`, `logs -l app=hello --tail=20`, `logs --search error`."""
    if options['search'] is not None or options['level']:
        return _search(session, options)
    _refuse(
        options, ('regexp', 'ignore_case', 'until_time', 'all_namespaces', *_CONTEXT, 'context_lines'), 'needs --search'
    )
    if options['tail'] is None:
        options['tail'] = SELECTED_TAIL if options['selector'] else -1
    _check(options)
    pods = _pods(session, options)
    sources = [(pod, container) for pod in pods for container in _containers(pod, options, len(pods))]
    if options['follow'] and len(sources) > options['max_log_requests']:
        raise CommandError(
            f'you are attempting to follow {len(sources)} log streams, but maximum allowed concurrency is '
            f'{options["max_log_requests"]}, use --max-log-requests to increase the limit'
        )
    if options['follow'] and len(sources) > 1:
        return _follow_all(session, sources, options)
    for pod, container in sources:
        try:
            _write(_read(session, pod, container, options, end=b'\n' if len(sources) > 1 else b''))
        except ApiError as e:
            if not options['ignore_errors']:
                raise
            say(f'error: {e}')
    return 0


def _check(options: dict[str, Any]) -> None:
    """Refuse flags that contradict each other, and move a container's name from the arguments to its option."""
    args = options['args']
    problems = {
        'expected POD or TYPE/NAME, and at most a CONTAINER': len(args) > 2 or not (args or options['selector']),
        'only one of -c or an inline [CONTAINER] arg is allowed': len(args) == 2 and options['container'],
        '--tail must be greater than or equal to -1': options['tail'] < -1,
        '--limit-bytes must be greater than 0': (options['limit_bytes'] or 0) < 0,
        'at most one of `sinceTime` or `sinceSeconds` may be specified': options['since'] and options['since_time'],
    }
    problem = next((text for text, found in problems.items() if found), '')
    if problem:
        raise CommandError(problem)
    _period(options)
    if len(args) == 2:
        options['container'] = args[1]
    if options['all_containers'] and options['container']:
        raise CommandError(f'--all-containers=true should not be specified with container name {options["container"]}')


def _refuse(options: dict[str, Any], names: Sequence[str], why: str) -> None:
    for name in names:
        if options[name]:
            raise CommandError(f'--{name.replace("_", "-")} {why}')


def _search(session: Session, options: dict[str, Any]) -> int:
    """Print lines from the log store, oldest first. Fails if a node's lines are missing."""
    _refuse(options, ('previous', 'limit_bytes'), 'cannot be used with --search')
    pod, container, matchers = _searched(session, options)
    namespace = '' if options['all_namespaces'] else session.namespace
    query = query_of({'namespace': namespace, 'pod': pod, 'container': container}, matchers, options)
    search = LogSearch(session, {'query': query, **_period(options)})
    tail = -1 if options['tail'] is None else options['tail']
    pages: Iterable[list[Line]]
    if options['follow']:
        _refuse(options, ('until_time',), 'cannot be used with --follow')
        pages = search.follow(LINES_MAX if tail < 0 else tail)
    else:
        pages = search.pages(forward=True) if tail < 0 else [search.last(tail)]
    before, after = (options['context_lines'] or 0 if options[name] is None else options[name] for name in _CONTEXT)
    found = False
    for page in search.with_context(pages, before, after) if before or after else pages:
        for line in page:
            if line is None:
                sys.stdout.buffer.write(b'--\n')
                continue
            where = f'[{"" if namespace else line.namespace + "/"}pod/{line.pod}/{line.container}] '
            when = f'{format_nano(line.time)} ' if options['timestamps'] else ''
            sys.stdout.buffer.write(f'{where if options["prefix"] or not pod else ""}{when}{line.text}\n'.encode())
            found = True
        sys.stdout.buffer.flush()
    if not found:
        warn(f'No log lines found{f" in {namespace} namespace" if namespace else ""}.')
    return int(any(NO_ANSWER in text for text in search.warnings) and not options['ignore_errors'])


def _searched(session: Session, options: dict[str, Any]) -> tuple[str, str, list[str]]:
    """Return the pod, the container and the label matchers to search, each of which may be empty.

    The pod need not exist any more.
    """
    args: list[str] = [*options['args'], '', '']
    target, container, *more = args
    if any(more):
        raise CommandError('expected at most POD or TYPE/NAME, and CONTAINER, as arguments')
    if target and options['selector']:
        raise CommandError('only a selector (-l) or a POD name is allowed')
    kind, _, name = target.rpartition('/')
    if not kind or session.catalog.find(kind).resource == PODS:
        return name, container or options['container'], matchers_of(options['selector'])
    return '', container or options['container'], _of_workload(session, named(session, [target])[0])


def _of_workload(session: Session, workload: Target) -> list[str]:
    """The matchers for a workload's pods. Jobs are found by name, since the store's lines outlive them."""
    resource = workload.known.resource.qualified
    if resource == 'jobs.batch':
        try:
            job = session.http.get(workload.path)
        except ApiError as e:
            if e.code != 404:
                raise
            return matchers_of(f'{JOB_NAME}={workload.name}')
        return matchers_of(selector_of(job, workload.label))
    obj = session.http.get(workload.path)
    if resource == 'cronjobs.batch':
        scheduled = f'{re.escape(workload.name)}-[0-9]{{8,}}'  # the minutes since 1970
        return [matching(JOB_NAME, '|'.join([scheduled, *map(re.escape, jobs_of(session, obj))]))]
    return matchers_of(selector_of(obj, workload.label))


def _period(options: dict[str, Any]) -> dict[str, str]:
    """The parameters `start` and `end`. The start is fixed here, so that all pages have the same."""
    times = {'start': 0}
    if options['since']:
        _refuse(options, ('since_time',), 'cannot be used with --since')
        times['start'] = nanoseconds(RealClock().wall()) - int(parse_seconds(options['since']) * SECOND)
    for param, flag in (('start', 'since_time'), ('end', 'until_time')):
        try:
            if options[flag]:
                times[param] = nanoseconds(parse_time(options[flag]))
        except ValueError as e:
            raise CommandError(f'--{flag.replace("_", "-")}: {e}') from None
    return {param: str(max(0, time)) for param, time in times.items()}


def _pods(session: Session, options: dict[str, Any]) -> list[Obj]:
    """The pods that the command line selects. Raises CommandError, ApiError."""
    args: Sequence[str] = options['args']
    if options['selector']:
        if args:
            raise CommandError('only a selector (-l) or a POD name is allowed')
        pods = session.items(session.catalog.find('pods'), labels=options['selector'])
        if not pods:
            warn(f'No resources found in {session.namespace} namespace.')
        return pods
    if '/' not in args[0]:
        try:
            return [session.http.get(PODS.path(session.namespace, args[0]))]
        except ApiError as e:
            if e.code != 404:
                raise
            raise CommandError(f'error from server (NotFound): {e} in namespace "{session.namespace}"') from None
    target = named(session, args[:1])[0]
    obj = session.http.get(target.path)
    if target.known.resource == PODS:
        return [obj]
    found = sorted(pods_of(session, obj, target.label, LOGS_WAIT_S), key=for_logs)
    if len(found) > 1:
        warn(f'Found {len(found)} pods, using pod/{found[0]["metadata"]["name"]}')
    return found[:1]


def _containers(pod: Obj, options: dict[str, Any], pods: int) -> list[str]:
    if options['container']:
        return [valid_container(pod, options['container'])]
    return container_names(pod) if options['all_containers'] else [default_container(pod, quiet=pods > 1)]


def _read(session: Session, pod: Obj, container: str, options: dict[str, Any], *, end: bytes) -> Iterator[bytes]:
    """Yield a container's log in chunks of whole lines, as they arrive. `end` completes an unfinished last line."""
    meta = pod['metadata']
    params = {
        'container': container,
        'follow': options['follow'],
        'previous': options['previous'],
        'timestamps': options['timestamps'],
        'tailLines': str(options['tail']) if options['tail'] >= 0 else None,
        'sinceSeconds': str(max(1, int(since_s))) if (since_s := parse_seconds(options['since'] or '0s')) else None,
        'sinceTime': options['since_time'],
        'limitBytes': options['limit_bytes'],
    }
    prefix = f'[pod/{meta["name"]}/{container}] '.encode() if options['prefix'] else b''
    rest = bytearray()
    for chunk in session.http.stream(PODS.path(meta['namespace'], meta['name'], 'log'), params):
        lines, newline, unfinished = chunk.rpartition(b'\n')
        if newline:  # whole lines in one write, so that the lines of several pods do not mix
            yield prefix + rest + lines.replace(newline, newline + prefix) + newline
            rest.clear()
        rest += unfinished
    if rest:
        yield prefix + rest + end


def _write(pieces: Iterable[bytes]) -> None:
    for piece in pieces:
        sys.stdout.buffer.write(piece)
        sys.stdout.buffer.flush()


def _follow_all(session: Session, sources: list[tuple[Obj, str]], options: dict[str, Any]) -> int:
    """Follow all logs at once, each on a thread. The errors are reported when all have ended.

    Only the main thread writes, so that a lost output ends the command.
    """
    failures: list[str] = []
    pieces: queue.Queue[bytes] = queue.Queue(len(sources))

    def run(pod: Obj, container: str) -> None:
        try:
            for piece in _read(session, pod, container, options, end=b'\n'):
                pieces.put(piece)
        except ApiError as e:
            failures.append(kubectl_text(e))
        except Unreachable as e:
            failures.append(str(e))
        finally:
            pieces.put(b'')

    session.http.close()
    for source in sources:
        threading.Thread(target=run, args=source, daemon=True).start()
    for _ in sources:  # each thread ends with an empty piece
        _write(iter(pieces.get, b''))
    for text in failures:
        warn(text)
    return 1 if failures and not options['ignore_errors'] else 0
