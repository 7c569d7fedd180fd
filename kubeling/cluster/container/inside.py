"""The programs that the engine runs: `python -m kubeling.cluster.container.inside PROGRAM ARGUMENT…`.

serve PORTS      the container's first process
start            starts the cluster, by the `StartRequest` on standard input
run COMMAND…     runs a forwarded command
"""

import asyncio
import contextlib
import json
import os
import signal
import socket
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from kcore import filelocks, imports, log
from kcore.env import Env
from kcore.ip import ip_range
from kcore.tasks import causes
from knode.node.errors import os_text
from knode.runtime.door.machine import remedies
from kubeling.cluster.access import foreground
from kubeling.cluster.container import adoption, relay
from kubeling.cluster.container.engine import HOST_NAMES
from kubeling.cluster.container.ports import Port
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.container.sharing import HOME, OUTSIDE
from kubeling.cluster.errors import ClusterError, LeftRunning
from kubeling.cluster.lifecycle.down import down
from kubeling.cluster.settings.layout import CONTAINER_FILE, CONTAINER_VARIABLE, URL_FILE, Layout

UPKEEP_S = 10.0
"""A renewed certificate is copied out within this time, and a deleted data directory is noticed."""


def copy_out(data: Path, env: Env) -> None:
    """Copy the files that clients need from the volume to the directory outside. Raises OSError."""
    layout = Layout(data)
    if not env.disk.exists(data / 'cluster.json'):
        return
    with filelocks.locked(HOME / '.copy-lock'):
        for path in (*layout.pki.glob('[!.]*'), layout.release_file, layout.kubeconfig, data / 'cluster.json'):
            copy = OUTSIDE / path.relative_to(data)
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                content = env.disk.read(path)
                if not env.disk.exists(copy) or env.disk.read(copy) != content:
                    env.disk.mkdir(copy.parent)
                    env.disk.replace(copy, content, sync=False)


async def serve(data: Path, ports: Sequence[Port], env: Env) -> None:
    """Relay the ports until the engine stops the container, or the directory outside is deleted."""
    stopped = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel then reaps the orphans that this process adopts
    await relay.listen(ports, relay.Neighbours.find(env))
    while not stopped.is_set() and env.disk.exists(OUTSIDE / CONTAINER_FILE):
        try:
            copy_out(data, env)
        except OSError as e:
            print(os_text(e), file=sys.stderr)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(stopped.wait(), UPKEEP_S)


def start(data: Path, request: StartRequest, env: Env) -> dict[str, object]:
    """Start the cluster. Returns the `error`, or the `found_pid` of a cluster that was running."""
    with imports.quickly():
        from kubeling.cluster.lifecycle.start import start_cluster  # noqa: PLC0415 — the other programs start sooner
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415
        from kubeling.cluster.settings import reach  # noqa: PLC0415

    log.setup('kctl', level='warning', final=False)
    os.environ['KAPI_IN_CONTAINER'] = 'true'
    os.environ.setdefault('KNODE_HOST_ADDRESS', _host_address(env))
    reach.around_container[:] = map(ip_range, request.reached)
    answer: dict[str, object] = {}
    try:
        with request.template(data) as template:
            started = start_cluster(data, request.given, env, Progress(env, quiet=request.quiet), template=template)
        answer['found_pid'] = started.found_pid
    except* (ClusterError, OSError) as e:
        cause = causes(e)[0]
        answer['error'] = f'{os_text(cause)}.' if isinstance(cause, OSError) else str(cause)
        answer['left_running'] = isinstance(cause, LeftRunning)
    return answer


def _host_address(env: Env) -> str:
    """The address at which this container reaches the user's machine; empty if the engine gives that no name."""
    name = HOST_NAMES[remedies.engine_around(env.disk) or 'docker']
    try:
        return socket.gethostbyname(name)
    except OSError:
        return ''


def run(command: Sequence[str]) -> int:
    """Run a command, and return its exit code. Its container has a read-only /tmp."""
    foreground.exit_on_signals()
    with tempfile.TemporaryDirectory(dir=HOME, ignore_cleanup_errors=True) as folder:
        return foreground.run(command, {**os.environ, 'TMPDIR': folder}, lambda _pid: None)


def main(program: str, *arguments: str) -> int:
    env = Env.real()
    data = Path(os.environ[CONTAINER_VARIABLE])
    os.environ['KNODE_URL_FILE'] = str(OUTSIDE / URL_FILE)
    if program == 'serve':
        asyncio.run(serve(data, [Port(*port) for port in json.loads(arguments[0])], env))
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        down(Layout.load_or_default(data, env), env, print)
        return 0
    try:
        adoption.adopt(Path(os.environ.pop(adoption.VARIABLE)), HOME)
    except OSError as e:  # the command may be the one that frees a full disk
        print(f"! the container lacks this machine's certificate authorities: {os_text(e)}", file=sys.stderr)
    try:
        if program == 'run':
            return run(arguments)
        print(json.dumps(start(data, StartRequest.parse(sys.stdin.read()), env)))
        return 0
    finally:
        copy_out(data, env)


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
