"""The API refuses objects that would cost the controllers too much."""

import pytest

from kclient.errors import Invalid

CONTAINER = {'name': 'c', 'image': 'nginx'}


@pytest.mark.kubeling
async def test_objects_past_the_limits_are_refused_with_the_numbers(cluster):
    def pod(**spec):
        return 'v1', 'Pod', {'containers': [CONTAINER], 'automountServiceAccountToken': False, **spec}

    terms = [{'topologyKey': f'k{n}', 'labelSelector': {}} for n in range(101)]
    mounts = [{'name': 'v', 'mountPath': f'/{n}'} for n in range(4097)]
    job = {'spec': {'template': {'spec': {'containers': [CONTAINER], 'restartPolicy': 'Never'}}}}
    cases = {
        '129 containers': pod(initContainers=[CONTAINER | {'name': f'c{n}'} for n in range(128)]),
        '1025 volumes': pod(volumes=[{'name': f'v{n}'} for n in range(1025)]),
        '4097 volume mounts': pod(volumes=[{'name': 'v'}], containers=[CONTAINER | {'volumeMounts': mounts}]),
        '1025 host ports': pod(
            containers=[CONTAINER | {'ports': [{'containerPort': n, 'hostPort': n} for n in range(1, 1026)]}]
        ),
        '101 terms': pod(affinity={'podAffinity': {'requiredDuringSchedulingIgnoredDuringExecution': terms}}),
        '101 topology spread': pod(
            topologySpreadConstraints=[t | {'maxSkew': 1, 'whenUnsatisfiable': 'DoNotSchedule'} for t in terms]
        ),
        '1001 peers': ('networking.k8s.io/v1', 'NetworkPolicy', {'ingress': [{'from': [{'podSelector': {}}] * 1001}]}),
        '1025 characters': ('batch/v1', 'CronJob', {'schedule': '*,' * 508 + '* * * * *', 'jobTemplate': job}),
    }
    for words, (version, kind, spec) in cases.items():
        with pytest.raises(Invalid, match=f'{words}.*, the limit is'):
            await cluster.apply({'apiVersion': version, 'kind': kind, 'metadata': {'name': 'x'}, 'spec': spec})
