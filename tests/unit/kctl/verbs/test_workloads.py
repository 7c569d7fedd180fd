"""Which pod of a workload a verb takes."""

from unittest.mock import Mock

import pytest

from kclient.blocking.errors import CommandError
from kctl.verbs.lib import workloads
from kctl.verbs.lib.workloads import for_connections, for_logs


def ready_pod(since, **metadata):
    ready = {'type': 'Ready', 'status': 'True', 'lastTransitionTime': since}
    return {'metadata': metadata, 'spec': {'nodeName': 'a'}, 'status': {'phase': 'Running', 'conditions': [ready]}}


def test_only_logs_takes_an_older_pod_that_is_being_deleted():
    old = ready_pod('2020-01-01T00:00:00Z', deletionTimestamp='2022-01-01T00:00:00Z')
    young = ready_pod('2021-01-01T00:00:00Z')
    assert min([old, young], key=for_connections) is young
    assert min([young, old], key=for_logs) is old


def test_the_first_pod_of_a_workload_is_waited_for(monkeypatch):
    monkeypatch.setattr(workloads, 'RETRY_S', 0)
    workload = {'kind': 'Deployment', 'spec': {'selector': {'matchLabels': {'app': 'web'}}}}
    session = Mock(**{'items.side_effect': [[], [], ['pod'], []]})
    assert workloads.pods_of(session, workload, 'deploy/web') == ['pod']
    with pytest.raises(CommandError, match='no pods found for deploy/web'):
        workloads.pods_of(session, workload, 'deploy/web', wait_s=0)
