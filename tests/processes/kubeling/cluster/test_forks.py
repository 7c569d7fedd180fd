"""Work in a forked child, and a command in the foreground."""

import os
import signal
from functools import partial

import pytest

from kubeling.cluster.access import foreground
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import die_with_parent, in_a_fork


def test_the_error_of_a_fork_is_raised_with_the_place_where_it_happened():
    def look_up():
        return {}['missing']

    with pytest.raises(KeyError, match='missing') as raised:
        in_a_fork(look_up)
    assert 'in look_up' in raised.value.__notes__[0]


def test_a_fork_that_ends_without_an_answer_is_an_error():
    with pytest.raises(ClusterError, match='a process of this command was killed'):
        in_a_fork(partial(os._exit, 1))


def test_a_child_whose_parent_has_already_gone_does_not_go_on():
    assert in_a_fork(lambda: die_with_parent(os.getppid()) or 'went on') == 'went on'
    with pytest.raises(ClusterError, match='was killed'):
        in_a_fork(lambda: die_with_parent(os.getpid()) or 'went on')


@pytest.mark.parametrize(('script', 'code'), [('exit $CODE', 7), ('kill -KILL $$', 128 + signal.SIGKILL)])
def test_the_command_in_the_foreground_decides_the_exit_code(script, code):
    assert in_a_fork(lambda: foreground.run(['/bin/sh', '-c', script], {'CODE': '7'}, lambda pid: None)) == code
