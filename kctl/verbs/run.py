"""`kctl run`: a single pod. Source: kubectl pkg/cmd/run/run.go."""

from collections.abc import Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import PODS, SERVICES, Resource
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, making, values, writing
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kubeling.text.durations import parse_seconds


@click.command('run', cls=Verb)
@with_session
@click.argument('name')
@click.argument('args', nargs=-1)
@click.option('--image', required=True, help='Image of the container.')
@click.option('--image-pull-policy', default='', help='Always, IfNotPresent or Never.')
@click.option('--command', 'as_command', is_flag=True, help='What follows -- is the command, not its arguments.')
@click.option('--env', 'variables', multiple=True, help='NAME=value; may be repeated.')
@click.option('--port', type=int, help='A port of the container.')
@click.option('--expose', is_flag=True, help='Also create a Service for --port.')
@click.option('-l', '--labels', default='', help='a=b,c=d; run=NAME by default.')
@click.option('--annotations', multiple=True, help='key=value; may be repeated.')
@click.option('--privileged', is_flag=True, help='Make the container privileged.')
@click.option(
    '--restart',
    default='Always',
    type=click.Choice(['Always', 'OnFailure', 'Never']),
    help="Restart policy of the pod. With Never, an attached run has the container's exit code.",
)
@click.option('-i', '--stdin', is_flag=True, help='Attach, and pass standard input on.')
@click.option('-t', '--tty', is_flag=True, help='Allocate a TTY.')
@click.option('--attach/--no-attach', default=None, help="Print the container's output until it ends.")
@click.option('--leave-stdin-open', is_flag=True, help="Keep the container's input open after this command.")
@click.option('--rm', is_flag=True, help='Delete the pod after an attached run.')
@click.option('-q', '--quiet', is_flag=True, help="Print only the container's output.")
@click.option('--pod-running-timeout', default='1m', help='How long to wait for the pod to run.')
@flags.without_effect('--timeout', '--grace-period', switches=('--wait', '--force'))
@making.OVERRIDES
@making.SAVE_CONFIG
@writing.FIELD_MANAGER
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, name: str, args: tuple[str, ...], **options: Any) -> int:
    """Run an image in a pod: `run web --image=nginx`, `run -it --rm shell --image=busybox --restart=Never`."""
    is_attached = options['stdin'] if options['attach'] is None else options['attach']
    timeout_s = parse_seconds(options['pod_running_timeout'])
    _check(options, is_attached=is_attached, timeout_s=timeout_s)
    writer = writing.Writer(session, options, 'kctl-run')
    wanted = {PODS: making.overridden(making.typed(session, PODS, name, _pod(name, args, options)), options)}
    if options['expose']:
        wanted[SERVICES] = making.typed(session, SERVICES, name, _service(name, options))
    created: dict[Resource, Obj] = {}
    try:
        for resource, obj in wanted.items():
            created[resource] = making.create(session, writer, resource, obj, save_config=options['save_config'])
            if not is_attached:
                writer.report(created[resource], 'created')
        if not is_attached:
            return 0
        from kctl.verbs.lib import attaching  # noqa: PLC0415 — it takes asyncio in

        return attaching.follow(session, created[PODS], options, timeout_s)
    finally:
        for resource, obj in created.items() if options['rm'] else ():
            _remove(session, resource, obj, quiet=options['quiet'])


def _check(options: dict[str, Any], *, is_attached: bool, timeout_s: float) -> None:
    problems = {
        '--image is required': not options['image'],
        '-i/--stdin is required for containers with -t/--tty=true': options['tty'] and not options['stdin'],
        '--port must be set when exposing a service': options['expose'] and options['port'] is None,
        '--rm should only be used for attached containers': options['rm'] and not is_attached,
        "--dry-run=[server|client] can't be used with attached containers options (--attach, --stdin, or --tty)": (
            is_attached and options['dry_run'] != 'none'
        ),
        '--pod-running-timeout must be higher than zero': timeout_s <= 0,
    }
    for text, is_found in problems.items():
        if is_found:
            raise CommandError(text)


def _labels(name: str, options: dict[str, Any]) -> dict[str, str]:
    return values.pairs(options['labels']) or {'run': name}


def _pod(name: str, args: Sequence[str], options: dict[str, Any]) -> Obj:
    variables = [values.pair(text, 'env') for text in options['variables']]
    container = {
        'image': options['image'],
        'imagePullPolicy': options['image_pull_policy'],
        'command' if options['as_command'] else 'args': list(args),
        'env': [values.given({'name': key, 'value': value}) for key, value in variables],
        'ports': options['port'] and [{'containerPort': options['port']}],
        'securityContext': options['privileged'] and {'privileged': True},
        'stdin': options['stdin'],
        'stdinOnce': options['stdin'] and not options['leave_stdin_open'],
        'tty': options['tty'],
    }
    containers = [{'name': name, **values.given(container), 'resources': {}}]
    spec = {'restartPolicy': options['restart'], 'dnsPolicy': 'ClusterFirst', 'containers': containers}
    annotations = dict(values.pair(text, 'annotation') for text in options['annotations'])
    meta = values.given({'labels': _labels(name, options), 'annotations': annotations})
    return {'metadata': meta, 'spec': spec, 'status': {}}


def _service(name: str, options: dict[str, Any]) -> Obj:
    port = {'port': options['port'], 'protocol': 'TCP', 'targetPort': options['port']}
    meta = values.given({'labels': values.pairs(options['labels'])})
    spec = {'selector': _labels(name, options), 'ports': [port]}
    return {'metadata': meta, 'spec': spec, 'status': {'loadBalancer': {}}}


def _remove(session: Session, resource: Resource, obj: Obj, *, quiet: bool) -> None:
    """Delete an object that this command created, but not a later one of its name."""
    meta = obj['metadata']
    body = {'propagationPolicy': 'Background', 'preconditions': {'uid': meta['uid']}}
    with session.going_on(missing_ok=True):
        session.http.call('DELETE', resource.object_path(meta['namespace'], meta['name']), None, body)
        if not quiet:
            say(f'{resource.kind.lower()} "{meta["name"]}" deleted from {meta["namespace"]} namespace')
