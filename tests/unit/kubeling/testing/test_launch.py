"""The options of `cluster.run` for a command that runs as a pod or on the cluster's clock."""

import pytest

from kubeling.testing import UsageError
from kubeling.testing.processes.launch import parse
from kubeling.testing.processes.process import Options


@pytest.mark.parametrize('option', [{'container': 'main'}, {'pod_args': True}, {'restart': True}])
def test_the_options_of_a_pod_need_as_pod(option):
    assert parse({'as_pod': 'pod/p', **option}, '') == Options(as_pod='pod/p', **option)
    with pytest.raises(UsageError, match='need as_pod'):
        parse({'time': 'virtual', **option}, '')


@pytest.mark.parametrize('time', ['virtual', 'real'])
def test_a_command_that_is_no_pod_may_have_an_account(time):
    assert parse({'time': time}, 'operator') == Options(time=time)


@pytest.mark.parametrize(
    ('given', 'account', 'message'),
    [
        ({'time': 'fast'}, '', "'virtual' or 'real', not 'fast'"),
        ({'time': 'real', 'stdin': None}, '', "no option 'stdin'; it has as_pod, "),
        ({'as_pod': 'pod/p'}, 'operator', 'as_pod or service_account'),
    ],
)
def test_a_wrong_option_is_refused_with_its_cause(given, account, message):
    with pytest.raises(UsageError, match=message):
        parse(given, account)
