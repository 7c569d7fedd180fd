"""Projects that the real `kctl image build` builds, and the images that result."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from knode.images.layers.removal import remove_tree
from tests.lab.localcluster import OFFLINE
from tests.support import subordinate
from tests.support.builds import NOT_ISOLATED, TRACED, Built
from tests.support.containers.fixtures import ORDINARY
from tests.support.paths import ROOT
from tests.support.registry import recipes
from tests.support.registry.archives import docker_save
from tests.support.registry.content import Entry, directory, link, tar
from tests.support.registry.packages import files, without

TOOLS = ('cp', 'ln', 'mv', 'setpriv', 'stat')


@pytest.fixture(scope='session')
def base_archive(tmp_path_factory):
    """The recipe `shell` with more tools, and with files of other users."""
    [shell], config = recipes.shell()
    places = {f'bin/{name}': os.path.realpath(shutil.which(name)) for name in TOOLS}
    more = [replace(entry, mode=0o755) for entry in without(files(*places.values()), shell)]
    more += [link(name, place) for name, place in places.items() if place != f'/{name}']
    more += [Entry('etc/shadow', mode=0o640, gid=42), directory('shared', mode=0o2777, gid=50)]
    more += [replace(link('etc/owned-link', 'passwd'), uid=101, gid=101), Entry('var/old/file')]
    path = tmp_path_factory.mktemp('base') / 'base.tar'
    path.write_bytes(tar(docker_save(['base:1'], [shell, more], **config)))
    return path


class Project:
    def __init__(self, folder: Path, cache: Path, base: Path, ids: str):
        self.folder = folder
        self.context = folder / 'context'
        self.cache = cache
        self.base = base
        self.context.mkdir()
        self.env = {'PATH': os.environ['PATH'], 'HOME': str(folder), 'KUBELING_BUILD_CACHE': str(cache)}
        self.env |= {'KUBELING_BUILD_IDS': ids, 'PYTHONPATH': str(ROOT), **OFFLINE}
        users = {'single': ORDINARY, TRACED: ORDINARY, 'range': subordinate.prefix(folder / 'tools'), 'root': ()}
        self.prefix = users[ids] if os.geteuid() == 0 else ()

    def write(self, contents):
        for name, text in contents.items():
            path = self.context / name
            path.parent.mkdir(0o755, parents=True, exist_ok=True)
            path.write_bytes(text if isinstance(text, bytes) else text.encode())
            path.chmod(0o644)

    @contextmanager
    def start(self, *words, stdin=None):
        process = subprocess.Popen(
            [*self.prefix, sys.executable, '-m', 'kctl', 'image', *words],
            cwd=self.context,
            env=self.env,
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        with process:
            try:
                yield process
            except BaseException:
                process.kill()
                raise

    def words(self, dockerfile, *flags):
        self.write({'Dockerfile': dockerfile})
        return 'build', '--build-context', f'base=oci-layout://{self.base}', *flags, '.'

    def run(self, *words, code=0, stdin=None):
        with self.start(*words, stdin=stdin) as process:
            self.log = process.stdout.read()
        assert process.returncode == code, self.log
        return self.log

    def cached(self):
        """For each step of the last build, whether the cache had its result."""
        lines = pairwise(self.log.splitlines())
        return [line == '  cached' for before, line in lines if before.startswith('[')]

    def warnings(self):
        """The warnings of the last build, without the one that every traced RUN gets."""
        lines = [line for line in self.log.splitlines() if line.startswith('Warning: ') and NOT_ISOLATED not in line]
        return [line.removeprefix('Warning: ') for line in lines]

    def build(self, dockerfile, *flags):
        self.run(*self.words(dockerfile, '-o', str(self.folder / 'image.tar'), *flags))
        return Built.read(self.folder / 'image.tar')


@pytest.fixture(params=[TRACED])
def ids(request):
    """Tracing, which every machine allows. Tests whose result may depend on the sandbox name further kinds."""
    return request.param


@pytest.fixture
def project(tmp_path, base_archive, ids):
    yield Project(tmp_path, tmp_path / 'cache', base_archive, ids)
    remove_tree(tmp_path / 'cache')
