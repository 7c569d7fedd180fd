"""The network that each runner gives a command. A function stands for the command, so there is no image."""

import errno
import json
import os
import socket
from contextlib import closing

import pytest

from kcore.env import Env
from knode.network.netns import links
from knode.network.netns.netlink import Netlink
from knode.node.linux import kernel
from knode.runtime.door import commands
from kubeling.build import network
from kubeling.build.errors import BuildError, DiskFull
from kubeling.build.forks import forked
from kubeling.build.runners import NamespaceRunner, TracingRunner

LOCALHOST = '127.0.0.1', 8001
OTHER_HOST = '198.51.100.1', 8002
OWN = '127.0.0.1', 8003


@pytest.fixture(autouse=True)
def _name_servers(tmp_path, monkeypatch):
    (tmp_path / 'resolv.conf').write_text('nameserver ::1\nnameserver 127.0.0.53\n')
    monkeypatch.setattr(network, 'RESOLVER', str(tmp_path / 'resolv.conf'))


@pytest.mark.parametrize(
    ('kind', 'told'),
    [('default', {'name_servers': {'192.0.0.4': '127.0.0.53'}}), ('none', {'offline': True}), ('host', None)],
)
def test_the_tracer_is_told_the_network_with_the_name_servers_of_ipv4(tmp_path, monkeypatch, kind, told):
    def run_traced(spec, directory, *, network):
        (tmp_path / 'told').write_text(json.dumps(network))
        return 0, []

    monkeypatch.setattr(commands, 'run_traced', run_traced)
    TracingRunner(Env.real().disk, 'this is a test').run({}, tmp_path, network=kind)
    assert json.loads((tmp_path / 'told').read_text()) == told


@pytest.fixture
def reached(tmp_path, monkeypatch):
    """Runs a command on a machine with a network namespace of its own, and returns the outcomes of its connections."""

    def outcome(address):
        with socket.socket() as client:
            client.settimeout(30)
            return errno.errorcode.get(client.connect_ex(address), 'connected')

    def command(spec):
        with socket.create_server(OWN):
            (tmp_path / 'outcomes').write_text(' '.join(map(outcome, (OWN, LOCALHOST, OTHER_HOST))))
        return 0, []

    def machine(kind):
        with closing(Netlink.open(socket.NETLINK_ROUTE)) as routing:
            routing.ask(links.set_link_up(links.LOOPBACK), links.add_address(links.LOOPBACK, OTHER_HOST[0]))
        spec = {'hostname': 'build', 'cwd': '/', 'root': {'upper': str(tmp_path / 'upper')}}
        with socket.create_server(LOCALHOST), socket.create_server(OTHER_HOST):
            NamespaceRunner().run(spec, tmp_path, network=kind)

    def run(kind):
        forked(lambda: machine(kind), kernel.CLONE_NEWNET)
        return (tmp_path / 'outcomes').read_text().split()

    monkeypatch.setattr(commands, 'enter_root', lambda spec: None)
    monkeypatch.setattr(commands, 'run_here', command)
    return run


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize(
    ('kind', 'localhost', 'other_host'),
    [
        ('default', 'ECONNREFUSED', 'connected'),
        ('none', 'ECONNREFUSED', 'ENETUNREACH'),
        ('host', 'connected', 'connected'),
    ],
)
def test_a_command_reaches_itself_and_only_what_its_network_allows(reached, kind, localhost, other_host):
    assert reached(kind) == ['connected', localhost, other_host]


def refuse(*_, **__):
    raise OSError(errno.EIO, 'the kernel refuses')


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize(
    ('part', 'failure', 'why'),
    [
        ('Router', refuse, 'the kernel refuses'),
        ('Outlet', refuse, 'the kernel refuses'),
        ('Outlet', lambda *_, **__: os._exit(1), 'the relay has ended'),
    ],
    ids=['router', 'relay', 'killed relay'],
)
def test_no_command_runs_if_its_own_network_cannot_be_made(reached, tmp_path, monkeypatch, *, part, failure, why):
    monkeypatch.setattr(network, part, failure)
    with pytest.raises(BuildError, match=f'RUN gets no network of its own: .*{why}.*`--network host`'):
        reached('default')
    assert not (tmp_path / 'outcomes').exists()


def test_a_command_that_cannot_be_prepared_for_lack_of_space_keeps_the_class_of_its_error(tmp_path, monkeypatch):
    def run_traced(*_, **__):
        raise OSError(errno.ENOSPC, 'No space left on device')

    monkeypatch.setattr(commands, 'run_traced', run_traced)
    with pytest.raises(DiskFull):
        TracingRunner(Env.real().disk, 'this is a test').run({}, tmp_path, network='none')


def test_a_traced_build_warns_that_it_is_not_isolated(monkeypatch):
    monkeypatch.setattr(commands, 'tracing_refusal', lambda: '')
    warnings = []
    TracingRunner(Env.real().disk, 'mounts are refused').prepare(warnings.append)
    assert warnings == [
        'RUN is traced and not isolated, because mounts are refused. Its commands can escape if they try.'
    ]
