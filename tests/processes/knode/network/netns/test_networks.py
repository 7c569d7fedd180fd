"""Pods' own networks, with real namespaces: as root and as any user whom the kernel gives a user namespace."""

import asyncio
import errno
import os
import signal
import socket
import subprocess
import sys
from contextlib import closing
from ipaddress import IPv4Network

import pytest

from kcore.env import Env
from knode.network.netns import wire
from knode.network.netns.networks import PodNetworks
from knode.network.netns.spaces import keepers, this_machine
from knode.node.errors import NetworkError
from knode.node.linux.userns import UserIdMode
from tests.lab.waiting import until
from tests.support.knode.network.netns.fixtures import IDS, Make, Pod, holders

pytestmark = pytest.mark.needs('userns')
A = '127.64.0.2'
B = '127.64.0.3'
NODE = '127.128.0.1'


async def joined(a: Pod, b: Pod) -> None:
    """A connection from `a` to `b` that stays open."""
    await b.do('listen', 'web', '0.0.0.0', 80)
    client, _ = await asyncio.gather(b.do('accept', 'web', 'hello'), a.do('connect', 'kept', b.address, 80))
    assert client[0] == a.address


async def still_joined(a: Pod, b: Pod) -> None:
    await a.do('say', 'kept', 'still there?')
    assert await b.do('hear', 'hello') == 'still there?'


async def test_two_pods_listen_at_one_port_of_all_addresses(networks: PodNetworks, pod: Make) -> None:
    for each in (await pod(networks, A), await pod(networks, B)):
        await each.do('listen', 'web', '0.0.0.0', 80)
        with await networks.connect(each.address, 80, client=NODE) as sock:
            assert (await each.do('accept', 'web', each.address))[0] == NODE
            assert (await asyncio.get_running_loop().sock_recv(sock, 100)).decode() == each.address


async def test_pods_see_each_others_own_address(networks: PodNetworks, pod: Make) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await joined(a, b)
    await still_joined(a, b)


async def test_a_pod_that_does_not_listen_is_not_answered_for_by_another_pod(networks: PodNetworks, pod: Make) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await a.do('listen', 'web', '0.0.0.0', 80)
    with pytest.raises(ConnectionRefusedError):
        await networks.connect(B, 80)
    with pytest.raises(OSError, match=str(errno.ECONNREFUSED)):
        await b.do('connect', 'it', '127.0.0.1', 80)


async def test_pods_reach_addresses_at_which_the_agent_listens(networks: PodNetworks, pod: Make) -> None:
    a = await pod(networks, A)
    loop = asyncio.get_running_loop()
    with await networks.listen('127.96.0.10', 53) as listener:

        async def serve() -> tuple[str, int]:
            sock, client = await loop.sock_accept(listener)
            with sock:
                await loop.sock_sendall(sock, b'an answer')
            return client

        client, heard = await asyncio.gather(serve(), a.do('connect', 'it', '127.96.0.10', 53))
        assert (client[0], heard) == (A, 'an answer')
    with pytest.raises(OSError, match=str(errno.ECONNREFUSED)):
        await a.do('connect', 'it', '127.96.0.10', 53)


async def test_connections_between_pods_survive_the_holder(networks: PodNetworks, pod: Make, name: str) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await joined(a, b)
    [old] = holders(name)
    os.kill(old, signal.SIGKILL)
    for _ in range(100):
        with await networks.connect(B, 80):
            pass
    await still_joined(a, b)
    assert holders(name) != [old]


async def test_connections_between_pods_survive_holder_and_agents_together(pod: Make, name: str) -> None:
    before, after = (PodNetworks(Env.real(), name, IDS) for _ in range(2))
    await before.prepare()
    a = await pod(before, A)
    b = await pod(before, B)
    await joined(a, b)
    os.kill(holders(name)[0], signal.SIGKILL)
    router = before._spaces().router_id
    before.close()
    await after.prepare()
    assert after._spaces().router_id == router
    for each in (a, b):
        await after.adopt(each.uid, each.address, each.process.pid)
    with await after.connect(B, 80, client=NODE):
        assert (await b.do('accept', 'web', 'again'))[0] == NODE
    await still_joined(a, b)
    after.close()


async def test_agents_that_start_together_start_only_one_holder(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    env = Env.real()
    started = []
    spawn = env.processes.spawn
    monkeypatch.setattr(env.processes, 'spawn', lambda argv, **more: started.append(argv) or spawn(argv, **more))
    agents = [PodNetworks(env, name, IDS) for _ in range(3)]
    await asyncio.gather(*(agent.prepare() for agent in agents))
    routers = {agent._spaces().router_id for agent in agents}
    for agent in agents:
        agent.close()
    assert (len(started), len(routers)) == (1, 1)


async def test_agents_share_one_holder_that_ends_with_the_last_pod(networks: PodNetworks, pod: Make, name: str) -> None:
    other = PodNetworks(Env.real(), name, IDS)
    await other.prepare()
    assert len(holders(name)) == 1
    a = await pod(networks, A)
    b = await pod(other, B)
    await joined(a, b)
    other.close()
    networks.close()
    await a.kill()
    await still_alive(name)
    await b.kill()
    await until(lambda: not holders(name))


PRINT_ROUTER = """
import sys
from tests.support import loops
from tests.support.knode.network.netns.fixtures import IDS, Env, PodNetworks
loops.run((networks := PodNetworks(Env.real(), sys.argv[1], IDS)).prepare())
print(networks._spaces().router_id)
"""


@pytest.mark.needs('root')
async def test_a_cluster_with_the_same_address_in_another_network_shares_nothing(networks, pod: Make, name: str):
    await pod(networks, A)
    ours = holders(name)
    argv = ['unshare', '--net', sys.executable, '-c', PRINT_ROUTER, name]
    assert int(await asyncio.to_thread(subprocess.check_output, argv)) != networks._spaces().router_id
    await until(lambda: holders(name) == ours)


async def test_a_pod_from_an_older_release_that_records_no_machine_is_still_found(
    networks, pod: Make, name: str, monkeypatch
):
    arguments, descriptors = networks.keeping()
    monkeypatch.setattr(networks, 'keeping', lambda: (arguments[:3], descriptors))
    a = await pod(networks, A)
    await a.do('listen', 'web', '0.0.0.0', 80)
    assert keepers(name, this_machine()) == [a.process.pid]


async def still_alive(name: str) -> None:
    """Check that the cluster's holder is still the same process after a client has come and gone."""
    probe = PodNetworks(Env.real(), name, IDS)
    [pid] = holders(name)
    await probe.prepare()
    probe.close()
    assert holders(name) == [pid]


async def test_the_address_of_a_removed_pod_can_be_reused_at_once(networks: PodNetworks, pod: Make) -> None:
    a = await pod(networks, A)
    await a.do('listen', 'web', '0.0.0.0', 80)
    await networks.remove(a.uid)
    again = await pod(networks, A)
    with pytest.raises(ConnectionRefusedError):
        await networks.connect(A, 80)
    await again.do('listen', 'web', '0.0.0.0', 81)
    with await networks.connect(A, 81):
        pass


async def test_the_holder_refuses_a_client_that_does_not_see_the_machines_root(
    networks: PodNetworks, name: str
) -> None:
    """A container that shares the host's network would be such a client."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as stranger:
        stranger.settimeout(10)
        stranger.connect(wire.address(name, os.getuid()))
        directory = os.open('/proc', os.O_PATH)
        wire.send(stranger, {}, [directory])
        os.close(directory)
        with pytest.raises((EOFError, ConnectionResetError)):
            wire.receive(stranger)


async def test_an_invalid_request_gets_an_error_and_the_holder_keeps_running(networks: PodNetworks, name: str) -> None:
    before = holders(name)
    for wrong in ({'order': 'dance'}, {'order': 'add'}, {'order': 'add', 'address': 'x'}):
        order = wrong.pop('order')
        with pytest.raises(NetworkError):
            await networks._holder.ask(order, **wrong)
    assert holders(name) == before


async def test_preparing_pod_networks_without_user_namespaces_is_a_clear_error(name: str) -> None:
    with pytest.raises(NetworkError, match='no user namespace'):
        await PodNetworks(Env.real(), name, None).prepare()


async def test_a_probed_network_admits_each_pod_by_its_uid(networks: PodNetworks, pod: Make) -> None:
    admitted: list[str] = []

    async def admit(uid: str) -> None:
        admitted.append(uid)

    await networks.probe()
    networks.admit = admit
    made = await pod(networks, A)
    assert admitted == [made.uid]


async def test_containers_with_one_id_get_the_user_namespace_of_the_networks(name: str) -> None:
    with closing(PodNetworks(Env.real(), name, UserIdMode.SINGLE)) as networks:
        await networks.prepare()
        namespace = os.readlink(f'/proc/self/fd/{networks.user_namespace()}')
    assert namespace.startswith('user:')
    assert namespace != os.readlink('/proc/self/ns/user')


async def test_only_a_change_of_the_routes_to_other_machines_is_announced(name: str) -> None:
    announced: list[bool] = []
    with closing(PodNetworks(Env.real(), name, IDS)) as networks:
        networks.rerouted = lambda: announced.append(networks.routes(A))
        for ranges in ([IPv4Network(A)], [IPv4Network(A)], []):
            networks.set_routed(ranges)
    assert announced == [True, False]
