"""Names below clusterset.local."""

import pytest

from kclient.store import Store
from kcore.contracts.clusterset import EXPORTED_ANNOTATION, SERVICE_LABEL, SOURCE_LABEL
from knode.network.dns.clusterset import ClusterSetZone
from knode.network.dns.zone import Zone, ZoneSources

SET = 'n.svc.clusterset.local'
PORTS = [{'name': 'http', 'port': 80}]


def imported(name, member, **fields):
    labels = {SERVICE_LABEL: name, SOURCE_LABEL: member}
    return {'metadata': {'name': f'derived-{name}{member}', 'namespace': 'n', 'labels': labels}, **fields}


@pytest.mark.parametrize(
    ('name', 'kind', 'data'),
    [
        (f'web.{SET}', 'A', ['127.96.0.7']),
        (f'_http._tcp.web.{SET}', 'SRV', [f'0 100 80 web.{SET}.']),
        (f'db.{SET}', 'A', ['127.64.0.2', '127.225.0.2']),
        (f'db-0.b.db.{SET}', 'A', ['127.225.0.2']),
        (f'_http._tcp.db.{SET}', 'SRV', [f'0 50 80 db-0.{member}.db.{SET}.' for member in 'ab']),
        ('alias.n.svc.cluster.local', 'A', [f'web.{SET}.', '127.96.0.7']),
        (f'db-0.db.{SET}', 'A', 'NXDOMAIN'),
        (f'alias.{SET}', 'A', 'NXDOMAIN'),
        ('web.n.svc.cluster.local', 'A', 'NXDOMAIN'),
        ('127-64-0-2.n.pod.clusterset.local', 'A', 'NXDOMAIN'),
    ],
)
def test_the_clusterset_zone_answers_with_the_expected_records(name, kind, data):
    services = Store({})
    slices = Store({})
    alias = {'type': 'ExternalName', 'externalName': f'web.{SET}'}
    services.put({'metadata': {'name': 'alias', 'namespace': 'n'}, 'spec': alias})
    for service, ip in (('web', '127.96.0.7'), ('db', 'None')):
        services.put(imported(service, '', spec={'clusterIP': ip, 'ports': PORTS}))
    for member, ip in (('a', '127.64.0.2'), ('b', '127.225.0.2')):
        slices.put(
            imported('db', member, addressType='IPv4', ports=PORTS, endpoints=[{'addresses': [ip], 'hostname': 'db-0'}])
        )
    own = slices.get('n/derived-dba')
    marks = own['metadata'] | {'annotations': {EXPORTED_ANNOTATION: 'true'}}
    slices.put(own | {'metadata': marks, 'endpoints': [{'addresses': ['127.64.0.99'], 'hostname': 'outdated'}]})
    local = ZoneSources(services.get, None, {'n/db': [own]}.get, None, bool)
    zone = Zone(local, 'cluster.local', '', ClusterSetZone(services, slices, local, ''))
    answer = zone.zone_for(name).answer(name, kind)
    assert ([record.data for record in answer.records] or answer.code) == data
