"""What `kctl why` says about pods that suffer from sharing a machine."""

from types import SimpleNamespace

import pytest

from kapi.history.changes import Ref
from kapi.why import machine
from kcore.meta.gvk import PODS

FLAG = '--pod-network private'


def pod(address: str, **spec) -> dict:
    status = {'podIP': address, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
    return {'spec': {'containers': [{'name': 'c'}], **spec}, 'status': status}


@pytest.mark.parametrize(
    ('line', 'host_network', 'helps'),
    [
        ('create memberlist: Failed to get final advertise address: No private IP address found', False, True),
        ('no useable address found for interfaces [eth0 en0]', False, True),
        ('listen tcp :9100: bind: address already in use', True, True),
        ('bind() to 0.0.0.0:80 failed (13: Permission denied)', True, True),
        ('listen tcp :9100: bind: address already in use', False, False),
        ('open /data: permission denied', True, False),
    ],
)
def test_the_flag_is_named_where_it_helps_and_never_in_a_private_cluster(line, host_network, helps):
    def advice(address, *, private):
        return machine.advice(SimpleNamespace(private=private), pod(address, hostNetwork=host_network), [line])

    assert (FLAG in advice('127.64.0.2', private=False)) == helps
    assert not advice('10.244.0.2', private=True)


async def test_a_ready_pod_that_rejects_its_address_and_takes_a_port_of_the_machine_gets_the_flag():
    class Reader:
        private = False
        in_container = False

        async def allowed(self, *_):
            return True

        async def output(self, *_):
            return ['Error: host m-1.m resolves to 127.*, DNS incorrectly configured retrying']

        async def sockets(self, _):
            return [('0.0.0.0', 80), ('0.0.0.0', 8080), ('127.0.0.1', 9000)]

    async def findings(address):
        return [found async for found in machine.of_ready_pod(Reader(), Ref(PODS, 'default', 'm-0'), pod(address))]

    address, ports = await findings('127.64.0.2')
    assert address.severity == 'problem'
    assert FLAG in address.advice[0]
    assert ports.message == 'The machine reaches the pod at 127.64.0.2:8080.'
    assert FLAG in ports.details[0]
    assert await findings('10.244.0.2') == []
    Reader.in_container = True  # the user's machine reaches no pod there
    assert await findings('127.64.0.2') == [address]
