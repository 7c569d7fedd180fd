"""Endpoints, EndpointSlices and their mirroring."""

from typing import Any

from kcore.meta.objects import Obj, name_of
from tests.twin.scenarios.play import Play, scenario

WEB = 'Service/web'


async def service(p: Play, **spec: Any) -> None:
    spec = {'selector': {'app': 'web'}, 'ports': [{'name': 'http', 'port': 80, 'targetPort': 8080}], **spec}
    await p.create(WEB, spec, meta={'labels': {'tier': 'front'}})


async def endpoints(p: Play, number: int, condition: str = 'ready') -> None:
    def matching() -> list[Obj]:
        return [e for s in p.all('EndpointSlice') for e in s.get('endpoints') or () if e['conditions'].get(condition)]

    await p.until(f'{number} {condition} endpoints', lambda: p.all('EndpointSlice') and len(matching()) == number)


@scenario()
async def service_follows_its_pods(p: Play) -> None:
    await service(p)
    await endpoints(p, 0)
    await p.look()
    await p.pod('up', 'lingering', app='web')
    await p.pod('sick', 'unready', app='web')
    await p.pod('done', 'exit:0', app='web', restartPolicy='Never')
    await endpoints(p, 1)
    await p.look()
    await p.delete('Pod/up')
    await endpoints(p, 1, 'terminating')
    await p.look()
    await p.delete(WEB)
    await p.count('EndpointSlice', 0)


@scenario()
async def service_loses_its_last_pod(p: Play) -> None:
    await p.pod('web')
    await p.running(1)
    await service(p, type='NodePort')
    await endpoints(p, 1)
    await p.delete('Pod/web', grace_s=0)
    await endpoints(p, 0, 'serving')


@scenario()
async def service_resolves_named_ports(p: Play) -> None:
    for name, number in (('old', 8080), ('new', 9090)):
        await p.pod(name, app='web', container={'ports': [{'name': 'http', 'containerPort': number}]})
    await p.pod('portless', app='web')
    await p.running(3)
    dns = {'name': 'dns', 'port': 53, 'protocol': 'UDP', 'appProtocol': 'example.com/dns'}
    await service(p, ports=[{'name': 'http', 'port': 80, 'targetPort': 'http'}, dns])
    await endpoints(p, 3)


@scenario()
async def headless_service_publishes_unready_pods(p: Play) -> None:
    await p.pod('a', 'unready', app='web', hostname='first', subdomain='web')
    await p.status('Pod/a', phase='Running')
    await service(p, clusterIP='None', ports=None, publishNotReadyAddresses=True)
    await endpoints(p, 1)


@scenario()
async def service_prefers_close_endpoints(p: Play) -> None:
    await p.pod('web')
    await p.pod('sick', 'unready', app='web')
    await p.running(1)
    await p.status('Pod/sick', phase='Running')
    await service(p, trafficDistribution='PreferClose')
    await endpoints(p, 1)


@scenario()
async def service_changes_its_ports_labels_and_selector(p: Play) -> None:
    await p.pod('web')
    await p.running(1)
    await service(p)
    await endpoints(p, 1)
    await p.patch(WEB, metadata={'labels': {'tier': None, 'new': 'yes'}}, spec={'ports': [{'port': 81}]})
    await p.until('the new port', lambda: [s['ports'][0]['port'] for s in p.all('EndpointSlice')] == [81])
    await p.look()
    await p.patch(WEB, spec={'selector': {'app': 'other'}})
    await endpoints(p, 0)


@scenario()
async def service_gets_deleted_endpoints_back(p: Play) -> None:
    await p.pod('web')
    await p.running(1)
    await service(p)
    await endpoints(p, 1)
    await p.look()
    old = f'EndpointSlice/{name_of(p.all("EndpointSlice")[0])}'
    await p.delete(old)
    await p.delete('Endpoints/web')
    await p.gone(old)
    await endpoints(p, 1)


@scenario()
async def external_name_service_has_no_endpoints(p: Play) -> None:
    await p.pod('web')
    await service(p, type='ExternalName', externalName='db.example.com')
    await p.running(1)


@scenario()
async def endpoints_are_mirrored(p: Play) -> None:
    await service(p, selector=None)
    ports = [{'name': 'http', 'port': 8080}]
    subset = {'addresses': [{'ip': '192.0.2.1', 'hostname': 'one'}], 'notReadyAddresses': [{'ip': '192.0.2.2'}]}
    meta = {'labels': {'by': 'hand'}, 'annotations': {'note': 'first'}}
    await p.create('Endpoints/web', meta=meta, subsets=[{**subset, 'ports': ports}])
    await endpoints(p, 1)
    await p.look()
    subsets = [{'addresses': [{'ip': ip}], 'ports': ports} for ip in ('192.0.2.1', '192.0.2.3', '2001:db8::1')]
    await p.patch('Endpoints/web', metadata={'annotations': {'note': 'second'}}, subsets=subsets)
    await endpoints(p, 3)
    await p.look()
    await p.patch('Endpoints/web', metadata={'labels': {'endpointslice.kubernetes.io/skip-mirror': 'true'}})
    await p.count('EndpointSlice', 0)
