"""The warnings about existing pods, when a namespace begins to enforce a Pod Security standard."""

NAMESPACE = '/api/v1/namespaces/default'
ENFORCE = 'pod-security.kubernetes.io/enforce'


async def test_pods_are_grouped_by_what_they_violate_in_the_chosen_version(api):
    newer = {'securityContext': {'sysctls': [{'name': 'net.ipv4.ip_local_reserved_ports', 'value': '1'}]}}
    for name, spec in {'a': {'hostPID': True}, 'b': {'hostPID': True}, 'c': newer}.items():
        pod = {'metadata': {'name': name}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}], **spec}}
        assert (await api.post(f'{NAMESPACE}/pods', pod)).status == 201
    await api.get(f'{NAMESPACE}/pods')
    shared = 'a (and 1 other pod): host namespaces'
    for version, expected in {'v1.26': [shared, 'c: forbidden sysctls'], 'v1.27': [shared]}.items():
        labels = {ENFORCE: 'baseline', f'{ENFORCE}-version': version}
        reply = await api.patch(NAMESPACE, {'metadata': {'labels': labels}})
        assert reply.headers.getall('Warning')[1:] == [f'299 - "{text}"' for text in expected]
