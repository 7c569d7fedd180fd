"""What a RUN reaches of its machine."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.support.builds import ALL_IDS

pytestmark = pytest.mark.needs('root', 'busybox')

MACHINE = """
import socket, subprocess, sys, threading, dns.message, dns.rrset
from http.server import HTTPServer, BaseHTTPRequestHandler
for line in 'ip link set lo up', 'ip address add 198.51.100.1/32 dev lo', \\
        f'mount -o bind {sys.argv[1]} /etc/resolv.conf':
    subprocess.run(['busybox', *line.split()], check=True)
class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b'HTTP/1.0 200 OK\\r\\n\\r\\n' + b'x' * 3_000_000)
def resolve(sock):
    while True:
        data, client = sock.recvfrom(999)
        answer = dns.message.make_response(dns.message.from_wire(data))
        if answer.question[0].rdtype == 1:
            answer.answer.append(dns.rrset.from_text(answer.question[0].name, 1, 'IN', 'A', '198.51.100.1'))
        sock.sendto(answer.to_wire(), client)
names = socket.socket(type=socket.SOCK_DGRAM)
names.bind(('127.0.0.53', 53))
threading.Thread(target=resolve, args=[names], daemon=True).start()
for address in ('127.0.0.1', 8001), ('198.51.100.1', 8002):
    threading.Thread(target=HTTPServer(address, Page).serve_forever, daemon=True).start()
sys.exit(subprocess.call(sys.argv[2:], start_new_session=True))  # a stray signal to its group must spare pytest
"""
DOCKERFILE = """FROM base
COPY --chmod=755 busybox /bin/
RUN for at in 127.0.0.1:8001 198.51.100.1:8002 gateway:8002 198.51.100.1:8003; do \\
      busybox wget -qO- http://$at/ 2>&1 | grep -o 'refused\\|^xxx' ; done > /seen; \\
    busybox wget -qO- http://198.51.100.1:8002/ | wc -c >> /seen; \\
    busybox nslookup -type=a mirror.test | grep -c 198.51.100.1 >> /seen
"""


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', ALL_IDS)
def test_a_command_reaches_other_hosts_and_names_but_the_localhost_only_on_request(project, ids):
    project.write({'busybox': Path(shutil.which('busybox')).read_bytes()})
    resolver = project.folder / 'resolv.conf'
    resolver.write_text('nameserver 127.0.0.53\n')
    project.prefix = 'unshare', '-nm', sys.executable, '-c', MACHINE, resolver, *project.prefix
    own = project.build(DOCKERFILE, '--no-cache', '--add-host', 'gateway=host-gateway')
    assert own.lines('/seen') == ['refused', 'xxx', 'xxx', 'refused', '3000000', '1']
    asked = project.build(DOCKERFILE, '--no-cache', '--add-host', 'gateway=198.51.100.1', '--network', 'host')
    assert asked.lines('/seen') == ['xxx', 'xxx', 'xxx', 'refused', '3000000', '1']
