"""No Dockerfile, .dockerignore or flag ends in an unexpected error. Nothing is pulled, pushed or downloaded."""

import os
import random
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from kctl.main import main
from kubeling.build import build, contexts, dockerfile
from kubeling.build.cache import key_of
from kubeling.build.errors import BuildError, errors_at_line
from kubeling.build.images import Image, encode
from kubeling.build.plan import PlanRequest, plan_stages
from kubeling.build.sources import Digests, OpenDirectory, Source
from kubeling.build.steps import Context, Copy, Files
from tests.support.kubeling.build.damage import INSTRUCTIONS, damaged

FLAGS = [
    '--tag=a:1',
    '--file=Dockerfile',
    '--target=a',
    '--build-arg=SOURCE_DATE_EPOCH=1',
    '--label=a=b',
    '--secret=id=a,src=a',
    '--secret=id=a,type=env,env=PATH',
    '--build-context=a=sub',
    '--build-context=a=docker-image://b',
    '--platform=linux/arm/v7',
    '--add-host=a:127.0.0.2,b=[::1]',
    '--no-cache-filter=a',
    '--registry-mirror=a=b',
    '--output=type=oci,dest=a,name=a:1,rewrite-timestamp=true',
    '--output=type=image,push=0,name=a,registry.insecure=1',
    '--output=out',
    '--iidfile=id',
    '--cache-from=a',
]


@pytest.fixture
def context(tmp_path):
    (tmp_path / 'sub').mkdir()
    for name in ('a', 'sub/a', 'sub/\udcff'):
        (tmp_path / name).touch()
    (tmp_path / 'loop').symlink_to('loop')
    (tmp_path / 'Dockerfile').write_text('FROM scratch AS a')
    root = os.open(tmp_path, os.O_PATH)
    yield root
    os.close(root)


def any_image(_source, platform):
    return Image(encode(platform.fields), ())


def test_a_damaged_dockerfile_is_planned_or_refused(context):
    rng = random.Random(1)
    accepted = 0
    for _ in range(1500):
        text = f'FROM base\n{damaged(rng, rng.choice(INSTRUCTIONS))}\nRUN true'
        with suppress(BuildError), errors_at_line(0):
            instructions = dockerfile.parse(dockerfile.decode(os.fsencode(text)))
            stages = plan_stages(instructions, PlanRequest(Context(Path()), 'amd64'), any_image)
            copies = [step.action for step in stages[-1].steps if isinstance(step.action, Copy)]
            for source in (source for copy in copies for source in copy.sources if isinstance(source, Files)):
                key_of(Digests().of_picks(Source(OpenDirectory(context)).pick(source)))
            accepted += 1
    assert 200 < accepted < 1400


def test_a_damaged_list_of_patterns_is_applied_or_refused(context, tmp_path):
    rng = random.Random(1)
    accepted = 0
    for _ in range(300):
        (tmp_path / '.dockerignore').write_bytes(os.fsencode(damaged(rng, '**/[a-c]?\n!sub/**/a\n\\*.md')))
        with suppress(BuildError):
            found = contexts.context(str(tmp_path))
            Source(OpenDirectory(context), found.ignored).pick(Files(found, '.'))
            accepted += 1
    assert accepted > 100


@pytest.mark.usefixtures('context')
def test_damaged_flags_are_taken_or_refused_before_the_build(tmp_path, monkeypatch, capsys):
    @contextmanager
    def no_builder(*_):
        raise BuildError('the flags were taken')
        yield

    monkeypatch.setattr(build, 'builder', no_builder)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    for variable in ('KUBECONFIG', 'KUBERNETES_SERVICE_HOST', 'DOCKER_CONFIG'):
        monkeypatch.delenv(variable, raising=False)
    rng = random.Random(1)
    accepted = 0
    for _ in range(300):
        name, _, value = rng.choice(FLAGS).partition('=')
        words = ['image', 'build', name, damaged(rng, value).replace('\udcff', '?'), '.']
        assert main(words) == 1
        error = capsys.readouterr().err
        assert 'unexpected' not in error, words
        accepted += 'the flags were taken' in error
    assert 50 < accepted < 280
