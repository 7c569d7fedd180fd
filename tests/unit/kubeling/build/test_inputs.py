"""When the builder asks for base images and downloads, and what it keeps of them."""

from contextlib import ExitStack

import pytest

from kcore.env import Env
from knode.images.reference import parse_reference
from knode.node.linux.userns import UserIdMode
from kubeling.build import cache, images
from kubeling.build.errors import BuildError
from kubeling.build.forms import PlainForm
from kubeling.build.inputs import Inputs
from kubeling.build.platforms import Platform
from kubeling.build.progress import Progress
from kubeling.build.registries import Registries
from kubeling.build.runners import OneIdRunner
from kubeling.build.sandbox import BuildSandbox
from kubeling.build.steps import Download

ARM = Platform('arm', 'v7')


class Remote:
    """A registry whose tags have one digest, and a web server whose files contain the URL of their folder."""

    def __init__(self, blobs: cache.BuildCache) -> None:
        self.blobs = blobs
        self.digest = 'sha256:1'
        self.pulls: list[Platform] = []

    async def current_digest(self, name):
        return self.digest

    async def pull(self, name, platform):
        self.pulls.append(platform)
        return images.Image(b'{}', (), self.digest)

    async def download(self, url, known):
        digest, size = images.store(self.blobs, [url.rpartition('/')[0].encode()])
        return known or {'digest': digest, 'size': size, 'mtime': 0}


@pytest.fixture
def always_pull():
    return False


@pytest.fixture
def inputs(tmp_path, monkeypatch, always_pull):
    monkeypatch.setenv(cache.DIRECTORY_VARIABLE, str(tmp_path))
    env = Env.real()
    with cache.opened(env) as blobs, ExitStack() as stack:
        inputs = Inputs(
            blobs,
            BuildSandbox(UserIdMode.SINGLE, PlainForm(), OneIdRunner()),
            Registries(always_pull=always_pull),
            Progress(env.clock, quiet=True),
            stack,
        )
        inputs.remote = Remote(blobs)
        yield inputs


@pytest.mark.parametrize(('always_pull', 'pulls'), [(False, 2), (True, 3)])
def test_a_base_is_pulled_again_for_its_platform_on_request_or_if_its_tag_has_moved(inputs, pulls):
    for digest in ('sha256:1', 'sha256:1', 'sha256:2'):
        inputs.remote.digest = digest
        assert inputs.image('base:1', ARM).pulled_as == digest
    assert inputs.remote.pulls == [ARM] * pulls


def test_each_url_has_its_own_record_and_only_a_given_checksum_must_match(inputs):
    def digest_of(folder: str, checksum: str = '') -> str:
        return inputs.of(Download(f'http://127.0.0.1/{folder}/file', checksum, unpack=False), pytest.fail).digest

    assert digest_of('a') == digest_of('a') != digest_of('b')
    with pytest.raises(BuildError, match=r'has the checksum sha256:\w+, not sha256:0'):
        digest_of('a', 'sha256:0')


def test_a_url_without_a_file_name_gives_the_file_unnamed(inputs):
    def digest_of(name: str) -> str:
        return inputs.of(Download(f'http://127.0.0.1/{name}', '', unpack=False), pytest.fail).digest

    assert digest_of('') == digest_of('__unnamed__') != digest_of('named')


@pytest.mark.parametrize(('architecture', 'pulls'), [('arm', []), ('s390x', [ARM])])
def test_an_image_that_was_built_here_is_a_base_only_for_a_platform_that_runs_it(inputs, architecture, pulls):
    own = images.Image(images.encode({'architecture': architecture}), ())
    images.keep(inputs.remote.blobs, own, parse_reference('base:1'))
    assert (inputs.image('base:1', ARM) == own) == (not pulls)
    assert inputs.remote.pulls == pulls
