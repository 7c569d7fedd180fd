"""Which pod of a workload a verb takes."""

from __future__ import annotations

from kctl.verbs.lib.workloads import for_connections, for_logs


def ready_pod(since, **metadata):
    ready = {'type': 'Ready', 'status': 'True', 'lastTransitionTime': since}
    return {'metadata': metadata, 'spec': {'nodeName': 'a'}, 'status': {'phase': 'Running', 'conditions': [ready]}}


def test_only_logs_takes_an_older_pod_that_is_being_deleted():
    old = ready_pod('2020-01-01T00:00:00Z', deletionTimestamp='2022-01-01T00:00:00Z')
    young = ready_pod('2021-01-01T00:00:00Z')
    assert min([old, young], key=for_connections) is young
    assert min([young, old], key=for_logs) is old
