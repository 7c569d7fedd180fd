"""Runs the table of `probe.py` against the markers of `owner.py`."""

import base64
import contextlib
import json
import os
import secrets
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.lab.localcluster import USUAL_PODS
from tests.support.clusters import COMMAND_TIMEOUT_S, LocalCluster
from tests.support.containers.loop_devices import as_administrator
from tests.support.containers.sharing import probe
from tests.support.registry.content import Entry
from tests.support.registry.packages import files, without
from tests.support.registry.recipes import MODULE_FILES, PYTHON, small_python

PROBE = Path(probe.__file__)


def image_with_probe(registry):
    """The reference of an image with Python and /probe.py."""
    layers, config = small_python()
    program = f'import ctypes, fcntl, pathlib, resource, termios\n{MODULE_FILES}'
    modules = subprocess.check_output([PYTHON, '-I', '-S', '-c', program], text=True).splitlines()
    library = without(files(*filter(os.path.exists, modules)), [entry for layer in layers for entry in layer])
    own = [*library, Entry('probe.py', PROBE.read_bytes())]
    registry.content.image('probe', '1', [*layers, own], config=config, packing='zstd')
    return f'{registry.address}/probe:1'


class Owner:
    """A running `owner.py`."""

    def __init__(self, process, folder):
        self._process = process
        self._folder = folder
        markers = process.stdout.readline()
        self.markers = base64.b16encode(markers.encode()).decode()
        """The argument of the probe."""
        assert self._new_signals() == b''  # from its answer on, the process is ready for signals

    def run(self, argv, environment):
        asked = {'argv': argv, 'environment': environment, 'timeout_s': COMMAND_TIMEOUT_S}
        print(json.dumps(asked), file=self._process.stdin, flush=True)
        done = subprocess.CompletedProcess(argv, *json.loads(self._process.stdout.readline()))
        assert done.returncode == 0, done.stderr
        return done

    def reached(self, printed):
        """The rows that have reached their markers, given the output of a probe that has ended."""
        assert printed.startswith('['), printed
        got = self._new_signals()
        return {*json.loads(printed), *(name for name, number in probe.SIGNALS.items() if number in got)}

    def _new_signals(self):
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(f'{self._folder}/signals')
            return client.recv(1024)


@contextlib.contextmanager
def owner(prefix=()):
    """An owner whose commands run below this prefix."""
    word = f'marker{secrets.token_hex(8)}'
    with contextlib.ExitStack() as cleanup:
        folder = cleanup.enter_context(tempfile.TemporaryDirectory())  # short enough for a Unix socket
        Path(folder, 'disk').write_bytes(bytes(1 << 16))
        disk = as_administrator('losetup', '--find', '--show', f'{folder}/disk')
        cleanup.callback(as_administrator, 'losetup', '--detach', disk)
        process = subprocess.Popen(
            [*prefix, sys.executable, '-B', PROBE.with_name('owner.py'), folder, word, disk],
            env={'PATH': os.environ['PATH'], 'MARKER': word},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        yield Owner(cleanup.enter_context(process), folder)


class OwnedCluster(LocalCluster):
    """A cluster whose commands an owner runs."""

    def __init__(self, data, port_base, its_owner):
        super().__init__(data, port_base)
        self.owner = its_owner
        self.settings |= USUAL_PODS

    def run(self, *argv, **_):
        return self.owner.run(argv, self.environment)
