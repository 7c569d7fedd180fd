"""A traced pod's localhost is its own, although any user of the machine can dial and bind its real addresses."""

import contextlib
import os
import signal

import pytest

from knode.node.linux import loopback
from tests.support.knode.network.traced_hosts import POD, Hosts

pytestmark = pytest.mark.needs('userns', 'busybox')

REAL = loopback.AddressMap(0, ['10.244.0.0/16', '10.96.0.0/16']).real(POD)
LOCALHOSTS = loopback.localhosts(REAL)
LOCALHOST = LOCALHOSTS['127.0.0.1']


@pytest.fixture
def hosts(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hosts(stack, tmp_path)


def as_stranger(hosts, code):
    done = hosts.python(hosts.machine, '-c', f'from socket import *\n{code}')
    assert (done.communicate()[0], done.returncode) == ('', 0)


def test_only_a_pod_itself_reaches_its_localhost(hosts):
    pod = hosts.pod("""from socket import *
tcp, udp = create_server(('127.0.0.1', 8080)), socket(type=SOCK_DGRAM)
udp.bind(('127.0.0.1', 8080))
print('listening', flush=True)
input()
with create_connection(('127.0.0.1', 8080)) as closed:
    closed.send(b'closed')
still_open = create_connection(('127.0.0.1', 8080))
still_open.send(b'open')
socket(type=SOCK_DGRAM).sendto(b'own', ('127.0.0.1', 8080))
print(tcp.accept()[0].recv(9), tcp.accept()[0].recv(9), udp.recvfrom(9)[0], flush=True)
print(tcp.accept()[0].recv(9), flush=True)""")
    assert pod.stdout.readline() == 'listening\n'
    stranger = f"""from socket import *
server = {LOCALHOST!r}, 8080
kept = create_connection(server)
kept.send(b'stranger')
socket(type=SOCK_DGRAM).sendto(b'stranger', server)
print('sent', flush=True)
input()
with create_connection(server, source_address=({LOCALHOST!r}, 0)) as forged:
    forged.send(b'forged')
forwarded = create_connection(server, source_address=({LOCALHOST!r}, 0))
forwarded.send(b'forwarded')
print('sent', flush=True)
input()"""
    outside = hosts.python(hosts.machine, '-c', stranger)
    assert outside.stdout.readline() == 'sent\n'
    print(file=pod.stdin, flush=True)
    assert pod.stdout.readline() == "b'closed' b'open' b'own'\n"
    os.kill(pod.tracer, signal.SIGSTOP)  # so that the forged connection is closed before it is judged
    print(file=outside.stdin, flush=True)
    assert outside.stdout.readline() == 'sent\n'
    os.kill(pod.tracer, signal.SIGCONT)
    assert pod.stdout.readline() == "b'forwarded'\n"


@pytest.mark.parametrize(
    ('family', 'bound', 'dialled', 'real'),
    [
        ('AF_INET', ('127.0.0.1', 8080), '127.0.0.1', LOCALHOST),
        ('AF_INET6', ('::1', 0), '::1', LOCALHOSTS['::1']),
        ('AF_INET6', ('::', 8080), '::ffff:127.0.0.1', REAL),
    ],
)
def test_a_datagram_from_a_forged_localhost_is_dropped_however_the_pod_reads(hosts, family, bound, dialled, real):
    pod = hosts.pod(f"""from socket import *
import os
def new(): return socket({family}, SOCK_DGRAM)
udp = new()
udp.bind({bound})
server = {dialled!r}, udp.getsockname()[1]
print(server[1], flush=True)
input()
new().sendto(b'sendto', server)
new().sendmsg([b'send', b'msg'], [(IPPROTO_IP, IP_TTL, bytes([9, 0, 0, 0]))], 0, server)
connected = new()
connected.connect(server)
os.write(connected.fileno(), b'write')
print(os.read(udp.fileno(), 9), udp.recv(9), end=' ')
data, client = udp.recvfrom(9)
udp.sendto(b'answer', client)
print(data, connected.recv(9))""")
    server = real, int(pod.stdout.readline())
    as_stranger(hosts, f"""for source in {[*LOCALHOSTS.values()]}:
    for options in b'', bytes([7, 12, 13]) + bytes(9):
        sock = socket(type=SOCK_DGRAM)
        sock.bind((source, 0))
        sock.sendmsg([b'forged'], [(IPPROTO_IP, IP_RETOPTS, options)], 0, {server})""")  # fmt: skip
    assert pod.communicate('\n')[0] == "b'sendto' b'sendmsg' b'write' b'answer'\n"


def test_the_seal_of_one_port_is_not_shown_at_another_and_opens_no_other(hosts):
    thief = hosts.python(hosts.machine, '-c', f"""from socket import *
squatter, neighbour = socket(type=SOCK_DGRAM), socket(type=SOCK_DGRAM)
for sock, host in (squatter, {LOCALHOST!r}), (neighbour, {REAL[:-1] + '9'!r}):
    sock.setsockopt(IPPROTO_IP, IP_RECVOPTS, 1)
    sock.bind((host, 8125))
print('bound')
[(_, _, seal)] = squatter.recvmsg(9, 99)[1]
squatter.sendmsg([b'stolen'], [(IPPROTO_IP, IP_RETOPTS, seal)], 0, ({LOCALHOST!r}, 8080))
print(neighbour.recvmsg(9, 99)[:2], neighbour.recvmsg(9, 99)[:2])""")  # fmt: skip
    assert thief.stdout.readline() == 'bound\n'
    pod = hosts.pod(f"""from socket import *
udp, client = socket(type=SOCK_DGRAM), socket(type=SOCK_DGRAM)
udp.bind(('127.0.0.1', 8080))
client.connect(('127.0.0.1', 8080))
client.sendto(b'metric', ('127.0.0.1', 8125))
client.sendto(b'beside', ({POD[:-1] + '9'!r}, 8125))
client.connect(({POD[:-1] + '9'!r}, 8125))
client.send(b'after')
input()
client.sendto(b'own', ('127.0.0.1', 8080))
print(udp.recv(9))""")
    assert thief.communicate()[0] == "(b'beside', []) (b'after', [])\n"
    assert pod.communicate('\n')[0] == "b'own'\n"


def test_datagrams_on_localhost_go_on_after_a_failed_bind_and_a_dissolved_connection(hosts):
    code = """from socket import *
import ctypes
server, client = socket(type=SOCK_DGRAM), socket(type=SOCK_DGRAM)
server.bind(('127.0.0.1', 8080))
def exchange():
    client.connect(('127.0.0.1', 8080))
    client.send(b'?')
    server.sendto(b'!', server.recvfrom(1)[1])
    client.settimeout(20)
    print(client.recv(1))
for sock in server, client:
    try: sock.bind(('127.0.0.1', 8080))
    except OSError as e: print(e.strerror)
exchange()
client = socket(type=SOCK_DGRAM)
client.bind(('', 0))
exchange()
ctypes.CDLL(None).connect(client.fileno(), bytes(16), 16)
exchange()
server.close()
client.send(b'?')
try: client.recv(1)
except OSError as e: print(e.strerror)"""
    expected = hosts.python(hosts.machine, '-c', code).communicate()[0].splitlines()
    assert expected == ['Invalid argument', 'Address already in use', *["b'!'"] * 3, 'Connection refused']
    assert hosts.output(code) == expected


def test_a_stranger_does_not_pass_as_localhost_at_a_port_on_all_addresses(hosts):
    pod = hosts.pod("""from socket import *
tcp = create_server(('', 8080))
print('listening', flush=True)
input()
sock, (host, _) = tcp.accept()
print(sock.recv(9), host)
with create_connection(('127.0.0.1', 8080)) as closed:
    closed.send(b'own')
sock, (host, _) = tcp.accept()
print(sock.recv(9), host)""")
    assert pod.stdout.readline() == 'listening\n'
    as_stranger(hosts, f"""create_connection(({REAL!r}, 8080), source_address=({LOCALHOST!r}, 0)).send(b'forged')
create_connection(({REAL!r}, 8080), source_address=({REAL[:-1] + '9'!r}, 0)).send(b'other')""")  # fmt: skip
    assert pod.communicate('\n')[0] == f"b'other' {POD[:-1]}9\nb'own' 127.0.0.1\n"
