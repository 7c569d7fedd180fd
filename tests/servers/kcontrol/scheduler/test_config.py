"""The manual's KubeSchedulerConfiguration in a running cluster."""

import pytest

from kubeling.testing import Cluster, UsageError
from tests.support.paths import ROOT


async def test_the_manuals_configuration_packs_one_deployment_and_spreads_another(tmp_path):
    manual = (ROOT / 'docs/run/scheduler.md').read_text()
    settings = {'manager': {'scheduler_config': (path := tmp_path / 'scheduler.yaml')}}
    with pytest.raises(UsageError, match=r'scheduler\.yaml: No such file'):
        await Cluster(settings=settings).__aenter__()
    path.write_text(manual.split('```')[1].removeprefix('yaml'))
    async with Cluster(nodes=3, settings=settings) as cluster:
        for name, hosts in (('default-scheduler', 3), ('packer', 1)):
            spec = {
                'schedulerName': name,
                'containers': [{'name': 'c', 'image': 'web', 'resources': {'requests': {'cpu': '1'}}}],
            }
            template = {'metadata': {'labels': {'app': name}}, 'spec': spec}
            await cluster.apply(
                {
                    'apiVersion': 'apps/v1',
                    'kind': 'Deployment',
                    'metadata': {'name': name},
                    'spec': {'replicas': 3, 'selector': {'matchLabels': {'app': name}}, 'template': template},
                }
            )
            await cluster.clock.advance('5s')
            events = [e for e in await cluster.list('events') if e.get('reportingComponent') == name]
            assert [e['reason'] for e in events] == ['Scheduled'] * 3
            assert len({e['message'].split()[-1] for e in events}) == hosts
