"""The attached part of `kctl run`: waits for the pod, relays its input and output, and finds its exit code.

Source: kubectl pkg/cmd/run/run.go (handleAttachPod).
"""

from collections.abc import Callable
from typing import Any

from kclient.blocking.errors import CommandError, Unreachable
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, is_pod_finished, is_pod_ready, status_of
from kctl.verbs.lib import streams
from kctl.verbs.lib.containers import default_container
from kctl.verbs.lib.session import Session, warn
from kctl.verbs.lib.targets import Target
from kctl.verbs.lib.watching import states


def follow(session: Session, pod: Obj, options: dict[str, Any], timeout_s: float) -> int:
    """Attach to a new pod until its program ends. Returns the exit code. Raises CommandError, ApiError."""
    target = Target(session.catalog.find(PODS.plural), pod['metadata']['name'], pod['metadata']['namespace'])
    pod = _wait(session, target, timeout_s, lambda now: is_pod_finished(now) or is_pod_ready(now))
    _relay(session, target, pod, options)
    policy = options['restart']
    if policy == 'Always' or options['leave_stdin_open']:
        return 0
    has_ended = is_pod_finished if policy == 'Never' else lambda now: status_of(now).get('phase') == 'Succeeded'
    status = status_of(_wait(session, target, timeout_s, has_ended))
    if status['phase'] == 'Succeeded':
        return 0
    ended = (status.get('containerStatuses') or [{}])[0].get('state', {}).get('terminated') or {}
    if not ended.get('exitCode'):
        raise CommandError(f'pod {target.namespace}/{target.name} failed with unknown exit code')
    warn(f'pod {target.namespace}/{target.name} terminated ({ended.get("reason", "")})')
    if ended.get('message'):
        warn(ended['message'])
    return int(ended['exitCode'])


def _wait(session: Session, target: Target, timeout_s: float, holds: Callable[[Obj], bool]) -> Obj:
    for pod in states(session, target, timeout_s):
        if pod is None:
            raise CommandError(f'pod {target.namespace}/{target.name} has been deleted')
        if holds(pod):
            return pod
    raise CommandError(f'timed out waiting for the condition; `kctl why pod/{target.name}` explains it')


def _relay(session: Session, target: Target, pod: Obj, options: dict[str, Any]) -> None:
    """Print the log so far, and then attach. If that brings no output, the rest of the log has what it missed."""
    container = default_container(pod, quiet=True)

    def print_log(skipped: int, *, to_end: bool) -> int:
        size = 0
        for chunk in session.http.stream(f'{target.path}/log', {'container': container, 'follow': to_end}):
            streams.write_output(chunk[max(0, skipped - size) :])
            size += len(chunk)
        return size

    printed = print_log(0, to_end=False)
    if is_pod_finished(pod):
        return
    has_output = False

    def write(data: bytes) -> None:
        nonlocal has_output
        has_output = has_output or bool(data)
        streams.write_output(data)

    tty = streams.can_use_tty(stdin=options['stdin'], asked=options['tty'])
    if tty and not options['quiet']:
        warn("If you don't see a command prompt, try pressing enter.")
    try:
        streams.connect(session, pod, container, streams.Streams(options['stdin'], tty, write=write))
    except (CommandError, Unreachable) as e:
        if has_output:
            raise
        warn(f"warning: couldn't attach to pod/{target.name}, falling back to streaming logs: {e}")
        print_log(printed, to_end=True)
        return
    if not has_output:
        print_log(printed, to_end=False)
