"""Variables from files in an emptyDir."""

import os
import random

import pytest

from knode.node.errors import ContainerConfigError
from knode.pods.envfiles import BYTES_MAX, parse, read_files
from knode.pods.environment import Downward, Sources, environment


@pytest.mark.parametrize(
    ('text', 'values', 'error'),
    [
        (b"# note\n\n \tA='1' # why\r\nB='$A \\n\"='\nA='2'", {'A': '1', 'B': '$A \\n"='}, ''),
        (b"A='one\n# two\r\n'\nB= 'x'\nC=''\n", {'A': 'one\n# two\n', 'B': '', 'C': ''}, ''),
        (b"A='1'\nB=2\nC='3'", {'A': '1'}, 'the value in line 2 is not in single quotes'),
        (b'A="1"', {}, 'the value in line 1 is not in single quotes'),
        (b'A=', {}, 'the value in line 1 is not in single quotes'),
        (b"A ='1'", {}, "line 1 does not begin with a name and '='"),
        (b"='1'", {}, "line 1 does not begin with a name and '='"),
        (b'A', {}, "line 1 does not begin with a name and '='"),
        (b"A='1\n2'x", {}, 'line 2 has text after the closing quote'),
        (b"\nA='1\n2\n", {}, 'the quote in line 2 is not closed'),
        pytest.param(b'#' * 65536, {}, 'line 1 is longer than 65535 bytes', id='long'),
    ],
)
def test_a_file_has_the_kubelets_syntax(text, values, error):
    assert (parse(text).values, parse(text).error) == (values, error)


def test_random_text_behind_a_variable_does_not_change_it():
    rng = random.Random(1)
    parts = [b'A', b'=', b"'", b"B='", b'\n', b'\r', b' ', b'#', b'\xff', b'\0']
    for _ in range(2000):
        assert parse(b"A='1'\n" + b''.join(rng.choices(parts, k=rng.randrange(12)))).values['A'] == '1'


@pytest.fixture
def value(env, make_pod, make_state, tmp_path):
    """A function that returns the container's variable X, given the fields of its reference."""
    state = make_state(make_pod(volumes=[{'name': 'v', 'emptyDir': {}}, {'name': 'host', 'hostPath': {}}]))
    volume = state.paths.volumes / 'v'
    volume.mkdir(parents=True)
    (tmp_path / 'outside').write_text("A='outside'\n")
    (volume / 'env').write_text("A='1'\nEMPTY=''\n")
    (volume / 'broken').write_text("A='1'\nhidden text\n")
    (volume / 'large').write_bytes(b'\n' * (BYTES_MAX + 1))
    for name, target in {'absolute': '/env', 'up': '../../env', 'out': tmp_path / 'outside', 'loop': 'loop'}.items():
        (volume / name).symlink_to(target)
    os.mkfifo(volume / 'pipe')

    async def read(**ref):
        c = {'env': [{'name': 'X', 'valueFrom': {'fileKeyRef': {'volumeName': 'v', 'path': 'env', 'key': 'A', **ref}}}]}
        sources = Sources(files=await read_files(state, c, env.disk))
        return environment(state.pod, c, Downward((), (), ''), sources).get('X')

    return read


async def test_a_variable_is_read_from_a_file_whose_links_stay_in_the_volume(value):
    assert [await value(path=path) for path in ('env', 'absolute', 'up', 'broken')] == ['1'] * 4
    assert [await value(key=key, optional=True) for key in ('EMPTY', 'MISSING')] == [None, None]


async def test_a_file_that_gives_no_value_keeps_the_container_waiting(value):
    for ref, message in [
        ({'key': 'EMPTY'}, 'key "EMPTY" not found in file "env" of volume "v"'),
        ({'path': 'missing', 'optional': True}, 'no such file or directory'),
        ({'path': 'out'}, 'no such file or directory'),
        ({'path': 'loop'}, 'symbolic links'),
        ({'path': 'pipe'}, 'not a regular file'),
        ({'path': 'large'}, 'exceed 1 MiB'),
        ({'path': 'broken', 'key': 'B'}, "line 2 does not begin with a name and '='$"),
        ({'volumeName': 'host'}, 'cannot find the volume "host"'),
    ]:
        with pytest.raises(ContainerConfigError, match=message):
            await value(**ref)
