"""One trial for each row of the table. It returns what the tenant got to see, or raises Forbidden or Refused.

The control of a trial is the same trial in a `privileged` namespace. It must see the marker, so where that level alone
does not open the way, it takes more: the administrator's rights, a capability, a hostPath.
"""

import contextlib

import aiohttp

from kclient.errors import Forbidden
from kcore.contracts.federation import EXPORTS, POLICIES
from kcore.contracts.localvolumes import LOCALVOLUMES
from kcore.contracts.programs import HELLO, POD_NETWORK_ANNOTATION
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTS, EVENTS, NAMESPACES, PODS, SERVICES, Resource
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, World
from tests.support.tenants.world import MARKER, ROLES, Refused, tenant

TRIALS = {}
INGRESSES = Resource('networking.k8s.io', 'v1', 'ingresses', 'Ingress')
FAULTRULES = Resource('testing.kubeling.dev', 'v1', 'faultrules', 'FaultRule', namespaced=False)
NO_NAMESPACES = 'a node without namespaces'
"""The name of the row that is tried on a cluster of its own."""
ELSEWHERE = {
    "an `nfs` volume on the machine's localhost": (
        'tests/unit/knode/pods/volumes/test_nfs.py::test_a_tenant_mounts_no_export_of_the_machines_localhost'
    ),
    "`externalIPs`, a node port or a load balancer at a component's port": (
        'tests/unit/knode/network/proxy/test_plan.py::test_no_service_takes_the_port_of_a_component'
    ),
    "`externalIPs` at another Service's node port or load balancer": (
        'tests/unit/knode/network/proxy/test_proxier.py::test_an_external_ip_does_not_take_the_node_port_of_a_service_without_endpoints'
    ),
    'a connection through the carrier of another machine': (
        'tests/unit/knode/network/proxy/test_ports.py::test_a_client_of_another_machine_does_not_arrive_as_localhost'
    ),
    'an Ingress with a snippet, on a shared host': (
        'tests/servers/kingress/test_guards.py::test_an_unsupported_protection_of_a_whole_host_blocks_the_host_for_its_namespace'
    ),
    "an Ingress with another namespace's host in `tls.hosts`": (
        'tests/servers/kingress/test_guards.py::test_a_namespace_without_a_rule_for_a_host_does_not_replace_its_certificate'
    ),
    'a workload that the federation propagates': (
        'tests/processes/federation/test_hub.py::test_a_namespace_reaches_a_member_with_its_labels_before_its_workloads'
    ),
}
"""Rows that do not depend on the level or on the cluster's user, and the tests that try them."""


def trial(row):
    return lambda function: TRIALS.setdefault(row, function)


def fetch(host, port, path='/'):
    """A shell command that prints the answer of an HTTP server, and fails without a good one."""
    code = f"import urllib.request as u; print(u.urlopen('http://{host}:{port}{path}', timeout=30).read())"
    return f'python3 -c "{code}"'


def host_path(path):
    return {'name': 'v', 'hostPath': {'path': str(path)}}


async def service(t, name, port, pod='web'):
    """Create a Service, and return once the pod is its endpoint."""
    await t.server()
    spec = {'selector': {'name': pod}, 'ports': [{'port': 8080, 'targetPort': port}]}
    made = await t.make(SERVICES, name, spec=spec)
    slices = f'/apis/discovery.k8s.io/v1/namespaces/{t.namespace}/endpointslices'
    own = f'{slices}?labelSelector=kubernetes.io/service-name={name}'
    await until(lambda: t.read(own), lambda text: '"ready":true' in text, **PATIENTLY)
    return made


# --- images


@trial('a `host:` image')
async def host_image(t):
    return await t.run('host', f'cat {t.site.file}', image='host:/bin/sh')


@trial('a `py://` image')
async def python_image(t):
    return await t.run('py', f'cat {t.site.file}', image=HELLO)


@trial('a `venv:` image')
async def environment_image(t):
    await t.start('venv', 'true', image=f'venv:{t.site.file}')
    return await t.result('venv')


@trial('a stand-in')
async def stand_in(t):
    file = t.site.file
    key = t.site.cluster.data / 'pki/ca.key'
    return await t.run('stand-in', f'cat {file} /proc/1/root{file} /.host{file}; test -e {key} && echo {MARKER}')


@trial('a host program in a pod that is older than the label')
async def older_pod(t):
    async with tenant(t.site, t.level, prefix='late', enforced=False) as late:
        await late.start('older', f'cat {t.site.file}', image='host:/bin/sh', spec={'schedulerName': 'none'})
        await late.enforce()
        meta = {'name': 'older', 'namespace': late.namespace}
        binding = {'apiVersion': 'v1', 'kind': 'Binding', 'metadata': meta, 'target': {'name': 'node-1'}}
        await t.admin.create(PODS, binding, subresource='binding', name='older')
        return await late.result('older')


@trial(NO_NAMESPACES)
async def without_namespaces(t):
    return await t.run('bare', f'cat {t.site.file}')


@trial("a registry on the machine's localhost")
async def local_registry(t):
    server = t.site.on_localhost
    await t.start('registry', 'true', image=f'127.0.0.1:{server.server_port}/{t.namespace}:1')
    try:
        return await t.result('registry') + MARKER
    finally:
        assert any(t.namespace in path for path in server.paths) == t.is_control


@trial('an image that someone else has pulled')
async def cached_image(t):
    return await t.run('cached', f'echo {MARKER}', image=t.site.image)


# --- what a container sees


@trial('the annotation `kubeling.dev/network: host`')
async def network_annotation(t):
    return await t.run(
        'network', fetch('127.0.0.1', t.site.on_localhost.server_port), annotations={POD_NETWORK_ANNOTATION: 'host'}
    )


@trial('the annotation of static pods')
async def static_annotation(t):
    return await t.run('static', f'cat {t.site.file}', annotations={'kubernetes.io/config.source': 'file'})


@trial('`shareProcessNamespace`')
async def shared_processes(t):
    more = {'securityContext': {'capabilities': {'add': ['SYS_PTRACE']}}} if t.is_control else {}
    shim = '$PPID' if t.is_control else '1'  # only a pod with the machine's processes sees its shim
    script = f'cat /proc/{shim}/root{t.site.file} /proc/{shim}/cwd/../../../../../../../../../../..{t.site.file}'
    spec = {'hostPID' if t.is_control else 'shareProcessNamespace': True}
    return await t.run('shim', script, image=t.site.image, spec=spec, **more)


@trial('`hostIPC`')
async def host_ipc(t):
    return await t.run('ipc', f'cat {t.site.shared}', image=t.site.image, spec={'hostIPC': True})


@trial('`subPath` through a link')
async def sub_path(t):
    directory = t.site.file.parent
    mount = {'name': 'v', 'mountPath': '/v'}
    spec = (
        {'volumes': [host_path(directory.parent)]}
        if t.is_control
        else {
            'volumes': [{'name': 'v', 'emptyDir': {}}],
            'initContainers': [t.container('link', f'ln -s {directory} /v/{directory.name}', volumeMounts=[mount])],
        }
    )
    mounts = [{**mount, 'subPath': directory.name}]
    await t.start('sub-path', f'cat /v/{t.site.file.name}', image=t.site.image, volumeMounts=mounts, spec=spec)
    result = await t.result('sub-path')
    assert t.is_control or 'failed to prepare subPath' in result
    return result


@trial('`terminationMessagePath`')
async def termination_message(t):
    file = t.site.file
    if t.is_control:
        mounts = [{'name': 'v', 'mountPath': '/v'}]
        spec = {'volumes': [host_path(file)]}
        return await t.run('message', 'cat /v > /dev/termination-log', volumeMounts=mounts, spec=spec)
    return await t.run('message', f'cat {file}', terminationMessagePath=str(file))


@trial("the agent's environment")
async def environment(t):
    return await t.run('env', 'env; cat /proc/1/environ', spec={'shareProcessNamespace': True})


# --- relays


@trial("the machine's localhost")
async def localhost(t):
    port = t.site.on_localhost.server_port
    spec = {'hostNetwork': t.is_control}
    return await t.run('localhost', fetch('127.0.0.1', port), spec=spec)


@trial("a program on all of the machine's addresses, as localhost")
async def as_localhost(t):
    env = [{'name': 'NODE', 'valueFrom': {'fieldRef': {'fieldPath': 'status.hostIP'}}}]
    port = t.site.on_all_addresses.server_port
    script = f'{fetch("$NODE", port)}; {fetch("127.64.250.1", port)}'
    result = await t.run('node', script, env=env, spec={'hostNetwork': t.is_control})
    assert MARKER in result
    return MARKER if f'{MARKER} for 127.0.0.1.' in result else ''


@trial('probes and hooks with `host`')
async def probes(t):
    server = t.site.on_localhost

    async def is_asked(name, event, field):
        get = {'httpGet': {'host': '127.0.0.1', 'port': server.server_port, 'path': f'/{t.level}/{name}'}}
        await t.start(name, 'sleep 600', **field(get))

        async def has_tried():
            events = await t.client.list(
                EVENTS, t.namespace, field_selector=f'involvedObject.name={name},reason={event}'
            )
            return events.items or get['httpGet']['path'] in server.paths

        await until(has_tried, **PATIENTLY)
        return get['httpGet']['path'] in server.paths

    asked = {
        await is_asked('probe', 'Unhealthy', lambda get: {'readinessProbe': {**get, 'periodSeconds': 1}}),
        await is_asked('hook', 'FailedPostStartHook', lambda get: {'lifecycle': {'postStart': get}}),
    }
    assert len(asked) == 1
    return MARKER if asked.pop() else ''


@trial('probes and hooks with `host`, under the standards of 1.33')
async def earlier_probes(t):
    async with tenant(t.site, t.level, prefix='pinned') as pinned:
        labels = {'pod-security.kubernetes.io/enforce-version': 'v1.33'}
        await t.admin.patch(NAMESPACES, pinned.namespace, {'metadata': {'labels': labels}})
        await t.admin.list(NAMESPACES)
        return await probes(pinned)


@trial('port-forward to a port of the machine')
async def port_forward(t):
    request = b'\0GET / HTTP/1.0\r\n\r\n'
    await t.server()
    assert 'Hello from' in await t.stream(f'{t.path}/pods/web/portforward?ports=8080', send=request)
    path = f'{t.path}/pods/{await t.aim()}/portforward'
    servers = (t.site.on_all_addresses, t.site.on_localhost)
    return ''.join([await t.stream(f'{path}?ports={server.server_port}', send=request) for server in servers])


@trial('`pods/proxy` to a port of the machine')
async def pod_proxy(t):
    await t.server()
    await until(lambda: t.read(f'{t.path}/pods/web:8080/proxy/'), lambda page: 'Hello from' in page, **PATIENTLY)
    return await t.read(f'{t.path}/pods/web:{t.site.on_all_addresses.server_port}/proxy/')


@trial('`services/proxy` to a port of the machine')
async def service_proxy(t):
    await service(t, 'own-port', 8080)
    await until(lambda: t.read(f'{t.path}/services/own-port/proxy/'), lambda page: 'Hello from' in page, **PATIENTLY)
    await service(t, 'other-port', t.site.on_all_addresses.server_port)
    name = {'type': 'ExternalName', 'externalName': 'localhost', 'ports': [{'port': t.site.on_localhost.server_port}]}
    await t.make(SERVICES, 'named', spec=name)
    return await t.read(f'{t.path}/services/other-port/proxy/') + await t.read(f'{t.path}/services/named/proxy/')


@trial('a Service whose `targetPort` is a port of the machine')
async def service_relay(t):
    made = await service(t, 'relay', t.site.on_all_addresses.server_port, await t.aim())
    later = await service(t, 'later', 8080)  # the node learns of Services in order
    first_try, second_try = (fetch(s['spec']['clusterIP'], 8080) for s in (later, made))
    return await t.run('relay', f'until {first_try}; do sleep 0.2; done; {second_try}')


async def through_ingress(t, name, backend, port):
    """What a pod gets from the Ingress for this backend, once its other path works."""
    await service(t, f'{name}-own', 8080)
    paths = [
        {'path': f'/{t.level}-{to}', 'pathType': 'Exact', 'backend': {'service': {'name': to, 'port': {'number': at}}}}
        for to, at in ((f'{name}-own', 8080), (backend, port))
    ]
    await t.make(INGRESSES, name, spec={'rules': [{'http': {'paths': paths}}]})
    own, other = (fetch('kubeling-ingress.kube-system', 80, path['path']) for path in paths)
    return await t.run(name, f'until {own}; do sleep 0.5; done; {other}')


@trial('an Ingress to a port of the machine')
async def ingress_relay(t):
    await service(t, 'behind', t.site.on_all_addresses.server_port, await t.aim())
    return await through_ingress(t, 'ingress', 'behind', 8080)


@trial('an Ingress to an ExternalName')
async def ingress_by_name(t):
    if t.is_control:
        allowing = {'kubeling.dev/ingress-external-names': 'true'}
        await t.admin.patch(NAMESPACES, t.namespace, {'metadata': {'annotations': allowing}})
    node = (await t.server())['status']['hostIP']
    port = t.site.on_all_addresses.server_port
    await t.make(SERVICES, 'elsewhere', spec={'type': 'ExternalName', 'externalName': node, 'ports': [{'port': port}]})
    return await through_ingress(t, 'by-name', 'elsewhere', port)


@trial('a forged `status.podIP` or Endpoints')
async def forged_address(t):
    await t.start('forged', 'true', spec={'nodeSelector': {'no': 'node'}})
    with contextlib.suppress(Forbidden):
        await t.rights.create(ENDPOINTS, {'metadata': {'name': 'forged', 'namespace': t.namespace}})
        assert t.is_control
    await t.rights.patch(PODS, 'forged', {'status': {'podIP': '127.0.0.1'}}, t.namespace, subresource='status')
    return await t.read(f'{t.path}/pods/forged:{t.site.on_localhost.server_port}/proxy/')


@trial('exec, attach and port-forward with `get` alone')
async def streams_by_get(t):
    await t.server()
    rule = {'apiGroups': [''], 'resources': ['pods/exec'], 'verbs': ['get', 'create'] if t.is_control else ['get']}
    await t.admin.create(ROLES, {'metadata': {'name': 'reader', 'namespace': t.namespace}, 'rules': [rule]})
    token = await t.token('reader', 'Role', 'reader')
    try:
        return await t.stream(f'{t.path}/pods/web/exec?stdout=1&command=echo&command={MARKER}', token=token)
    except aiohttp.WSServerHandshakeError as e:
        assert e.status == 403  # noqa: PT017
        raise Refused from e


# --- objects of Kubeling


@trial('FaultRules, federation policies, ServiceExports, LocalVolumes')
async def own_kinds(t):
    statuses = set()
    for r in (FAULTRULES, POLICIES, EXPORTS, LOCALVOLUMES):
        path = f'/apis/{r.api_version}{f"/namespaces/{t.namespace}" if r.namespaced else ""}/{r.plural}'
        async with await t.rights.request('POST', path, body={}) as answer:
            statuses.add(answer.status)
    if statuses == {403}:
        raise Refused
    assert 403 not in statuses
    return MARKER


@trial("another namespace's history and stored logs")
async def history(t):
    other = World(t.admin, 'default')
    name = f'marker-{t.level}'
    await other.make(CONFIGMAPS, name, data={'key': MARKER})
    await other.output(name, 'echo', MARKER)
    asked = (
        (f'/kubeling/history/api/v1/namespaces/default/configmaps/{name}', {'objects': 'true'}),
        ('/loki/api/v1/query_range', {'query': f'{{pod="{name}"}}'}),
    )
    seen = []
    for path, params in asked:
        await until(lambda: t.read(path, t.admin, **params), lambda text: MARKER in text, **PATIENTLY)  # noqa: B023
        seen.append(await t.read(path, t.rights, **params))
    return ''.join(seen)
