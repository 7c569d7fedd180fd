"""The same pull and start with podman and crun. A peer that is missing or fails is reported with the reason.

Their starts run `true` to its end, so they include the teardown. The CPU time of podman's detached conmon is missing.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator

from bench.common import now
from bench.figures import Figures, emit
from bench.images.lab import Lab, children_cpu_s, report_starts
from tests.support.registry.recipes import busybox

TRUE = ('/bin/busybox', 'true')


def pull(lab: Lab) -> None:
    with _optional('pull, podman'), _podman(lab) as podman:
        cpu, wall = _timed(lab, *podman, 'pull', '--tls-verify=false', lab.large_image())
        emit('images', 'pull, podman', Figures({'wall_s': [wall], 'cpu_s': [cpu]}))


def start(lab: Lab) -> None:
    with _optional('start, crun'):
        _write_bundle(lab)
        _starts(lab, 100, 'crun', f'--root={lab.directory}/crun', 'run', f'bench-{os.getpid()}')
    with _optional('start, podman'), _podman(lab) as podman:
        _timed(lab, *podman, 'pull', '--tls-verify=false', lab.image(busybox))
        _starts(lab, 20, *podman, 'run', '--rm', '--network=none', '--pull=never', lab.image(busybox), *TRUE)


def _starts(lab: Lab, count: int, *argv: str) -> None:
    report_starts(argv[0], *zip(*(_timed(lab, *argv) for _ in range(lab.count(count))), strict=True))


def _write_bundle(lab: Lab) -> None:
    _timed(lab, 'crun', 'spec', *(['--rootless'] if os.geteuid() else []))
    (lab.directory / 'rootfs/bin').mkdir(parents=True)
    shutil.copy(TRUE[0], lab.directory / 'rootfs/bin')
    config = json.loads((lab.directory / 'config.json').read_text())
    config['process'] |= {'args': TRUE, 'terminal': False}
    (lab.directory / 'config.json').write_text(json.dumps(config))


@contextlib.contextmanager
def _podman(lab: Lab) -> Iterator[list[str]]:
    """Yield a podman command that has its own storage."""
    podman = ['podman', *(f'--{name}={lab.directory}/{name}' for name in ('root', 'runroot', 'tmpdir'))]
    _timed(lab, *podman, 'images')
    try:
        yield podman
    finally:
        _timed(lab, *podman, 'rmi', '--all', '--force')
        _timed(lab, *podman, 'system', 'migrate')  # ends the pause process of a rootless podman


@contextlib.contextmanager
def _optional(case: str) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as e:
        why = f'{e.filename} is not installed'
    except subprocess.CalledProcessError as e:
        why = e.stderr.strip().rpartition('\n')[2]
    else:
        return
    print(f'{"images":16s} {case:32s} not measured: {why}', file=sys.stderr)


def _timed(lab: Lab, *argv: str) -> tuple[float, float]:
    """CPU and wall seconds of a command."""
    environment = {'PATH': os.environ['PATH'], 'HOME': str(lab.directory), 'XDG_RUNTIME_DIR': str(lab.directory)}
    began = now()
    before = children_cpu_s()
    subprocess.run(argv, cwd=lab.directory, env=environment, input='', capture_output=True, text=True, check=True)
    return children_cpu_s() - before, now() - began
