"""What a node takes from a pod's status when its own records know less."""

from dataclasses import replace

import pytest

from knode.pods.witnessed import with_witnessed
from knode.runtime.driver import ContainerRecord

KILLED = ContainerRecord('a', 'c', 0, started_ns=1, finished_ns=9, exit_code=137, signal=9, reason='Error')
"""What the process driver makes of a container whose shim was killed."""
UNSEEN = replace(KILLED, exit_code=255, signal=0, reason='Unknown')
"""What it makes of a container after a reboot."""


@pytest.mark.parametrize(('reason', 'code'), [('OOMKilled', 137), ('Completed', 0), ('Error', 2)])
@pytest.mark.parametrize('own', [KILLED, UNSEEN])
def test_an_end_that_the_api_has_outlasts_a_reboot(own, reason, code):
    [record] = with_witnessed([own], ContainerRecord('a', 'c', 0, finished_ns=5, exit_code=code, reason=reason))
    assert (record.reason, record.exit_code) == (reason, code)


@pytest.mark.parametrize('told', [{'reason': 'ContainerStatusUnknown'}, {'id': 'b', 'reason': 'OOMKilled'}])
def test_the_status_of_a_running_or_of_another_container_changes_no_record(told):
    assert with_witnessed([KILLED], replace(KILLED, **told)) == [KILLED]


@pytest.mark.parametrize(('reason', 'code'), [('Completed', 0), ('Error', 255)])
def test_the_oom_kill_of_a_child_outlasts_its_control_group(reason, code):
    own = replace(KILLED, exit_code=code, signal=0, reason=reason)
    assert with_witnessed([own], replace(own, reason='OOMKilled')) == [replace(own, reason='OOMKilled')]
