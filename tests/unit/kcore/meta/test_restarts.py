"""How often the containers of a pod have been restarted."""

from kcore.meta.restarts import most_restarts


def test_the_restarts_of_main_containers_and_of_sidecars_are_counted_apart_and_other_init_containers_not_at_all():
    spec = {'initContainers': [{'name': 'init'}, {'name': 'side', 'restartPolicy': 'Always'}], 'containers': []}
    status = {
        'initContainerStatuses': [{'name': 'init', 'restartCount': 9}, {'name': 'side', 'restartCount': 2}],
        'containerStatuses': [{'name': 'a'}, {'name': 'b', 'restartCount': 3}, {'name': 'c', 'restartCount': 1}],
    }
    assert most_restarts({'spec': spec, 'status': status}) == [3, 2]
    assert most_restarts({'spec': spec}) == [0, 0]
