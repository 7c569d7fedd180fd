"""No flag and no file of settings ends a program with a Python error. Each test tries seeded wrong values."""

import io
import json
import os
import random
import shutil
import socket
import sys
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import patch

import click
import pytest

from kapi.audit.audit import Policy
from kapi.config import ApiConfig
from kclient.blocking.http import Http
from kcontrol.scheduler.config.file import read_policy
from kcore import process
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kctl.main import cli, main
from knode.node.devices import declared
from knode.node.linux import userns
from kstore import __main__ as kstore
from kstore.standalone import launch as standalone
from kstore.standalone import sources
from kubeling.cluster import forks
from kubeling.cluster.compat import flags as envtest
from kubeling.cluster.compat.apiserver import DURATIONS
from kubeling.cluster.compat.envtest import apiserver, etcd
from kubeling.cluster.directory import claims
from kubeling.cluster.lifecycle import launch, preparation
from kubeling.cluster.settings import components, configfile, network
from kubeling.testing import Cluster
from tests.support.fuzzing import SCALE, TEXTS, damaged, make_files, wrong_value


class Started(BaseException):
    """Raised where a program has accepted its settings and would start."""


class Trials:
    """Runs programs, and keeps one example of each Python error that ends one."""

    def __init__(self) -> None:
        self.rng = random.Random(SCALE)
        self.errors: dict[str, str] = {}
        self.accepted = 0

    def run(self, program: Callable[[list[str]], object], words: list[str], content: object = '') -> None:
        with patch.dict(os.environ), patch.object(sys, 'stdin', io.TextIOWrapper(io.BytesIO())):
            try:
                self.accepted += program(words) == 0
            except Started:
                self.accepted += 1
            except SystemExit, click.ClickException:
                return
            except Exception as e:
                frames = [
                    frame for frame in traceback.extract_tb(e.__traceback__) if '/lib/python' not in frame.filename
                ]
                place = f'{type(e).__name__} at {frames[-1].filename}:{frames[-1].lineno}'
                self.errors.setdefault(place, f'{[word[:40] for word in words]!a} {content!a:.300}: {e!a:.150}')

    def check(self) -> None:
        assert not self.errors, '\n'.join(f'{place}: {example}' for place, example in self.errors.items())
        assert self.accepted, 'every trial was refused, so none came far'

    def flags(self, names: list[str]) -> list[str]:
        chosen = self.rng.choices(names, k=self.rng.choice([1, 1, 2]))
        return [f'{name}={self.rng.choice(TEXTS)}' for name in chosen]


@pytest.fixture
def trials(tmp_path, monkeypatch) -> Trials:
    """Trials in an empty home directory, in which no server is started and no name is resolved."""

    def start(*_, **__):
        raise Started

    def start_cluster(layout, env, *_, **__):
        preparation.prepare(layout, env)
        raise Started

    def resolve(host, *more, real=socket.getaddrinfo, **options):
        if os.fsdecode(host or '') not in ('127.0.0.1', 'localhost'):
            raise socket.gaierror(socket.EAI_NONAME, 'Name or service not known')
        return real(host, *more, **options)

    (tmp_path / 'work').mkdir()
    monkeypatch.chdir(tmp_path / 'work')
    make_files()
    for name in ('HOME', 'XDG_DATA_HOME', 'XDG_CONFIG_HOME', 'XDG_CACHE_HOME'):
        monkeypatch.setenv(name, str(tmp_path / 'home'))
    monkeypatch.delenv('KUBECONFIG', raising=False)
    monkeypatch.setenv('KCTL_TRACEBACK', '1')
    monkeypatch.setattr(sys, 'stdout', io.TextIOWrapper(io.BytesIO(), errors='surrogateescape'))
    monkeypatch.setattr(sys, 'stderr', io.StringIO())
    monkeypatch.setattr(process, 'main', start)
    monkeypatch.setattr(launch, 'launched', start_cluster)
    monkeypatch.setattr(preparation, 'check_ports', lambda *_: None)
    monkeypatch.setattr(claims, 'SOCKETS', Path(os.devnull))  # A running cluster may have the default addresses.
    monkeypatch.setattr('kubeling.cluster.settings.reach.interfaces', dict)
    monkeypatch.setattr('kubeling.cluster.settings.reach.networks', list)
    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: userns.UserIdMode.SINGLE)
    monkeypatch.setattr(socket, 'getaddrinfo', resolve)
    monkeypatch.setattr(forks, 'in_a_fork', lambda call: call())
    monkeypatch.setattr(network, 'obstacle', lambda _: '')
    monkeypatch.setattr(standalone, '_direct_log', lambda _: None)
    return Trials()


def commands(path: tuple[str, ...] = (), command: click.Command = cli) -> Iterator[tuple[str, click.Command]]:
    yield ' '.join(path), command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from commands((*path, name), command.get_command(context, name))


def options_of(command: click.Command) -> list[str]:
    """The options that take a value."""
    return [one.opts[-1] for one in command.params if isinstance(one, click.Option) and not one.is_flag]


def settings_of(config) -> list[str]:
    return [name.replace('_', '-') for name in config.model_fields]


def test_the_options_of_every_command_are_parsed_or_refused(trials):
    for name, command in commands():

        def parse(words: list[str], command: click.Command = command) -> object:
            with patch('kctl.main.cli.main', lambda **_: command.make_context('kctl', words[1:]).close()):
                return main([])

        for option in options_of(command):
            for text in trials.rng.choices(TEXTS, k=3 * SCALE):
                trials.run(parse, [name, f'{option}={text}'])
    trials.check()


DEPLOYMENT = 'create deployment web --image=a --port=80'
MANIFEST = {
    'apiVersion': 'apps/v1',
    'kind': 'Deployment',
    'metadata': {'name': 'web', 'namespace': 'default', 'labels': {'a': 'b'}},
    'spec': {'template': {'spec': {'containers': [{'name': 'a', 'image': 'b', 'ports': [{'containerPort': 81}]}]}}},
}
LINES = (
    'annotate deploy web a=b', 'api-resources', 'apply -f web.json', 'create configmap c --dry-run=server',
    'create secret generic s --dry-run=server', f'{DEPLOYMENT} --dry-run=client', 'delete deploy web --dry-run=server',
    'describe deploy', 'diff deploy/web', 'expose deploy web --dry-run=server', 'get deploy', 'history deploy/web',
    'label deploy web a=b', 'logs p', 'logs --search=a', 'patch deploy web -p={}', 'rollout history deploy/web',
    'rollout undo deploy/web', 'run q --image=a --dry-run=server', 'scale deploy web --replicas=1',
    'top pod', 'version', 'wait deploy/none --for=condition=Available', 'why deploy/web', 'port-forward p 1',
    'exec p -- true', 'kind get nodes', 'kind export kubeconfig', 'cluster status', 'image list', 'volume list',
)  # fmt: skip


def test_the_verbs_for_objects_take_or_refuse_their_flags_and_arguments(trials, monkeypatch):
    known = dict(commands())
    with Cluster(nodes=0, controllers=[]) as server:
        monkeypatch.setenv('KUBECONFIG', str(server.kubeconfig))
        assert main(DEPLOYMENT.split()) == main(['run', 'p', '--image=a']) == 0
        Path('web.json').write_text(json.dumps(MANIFEST))
        for line in LINES:
            command = known[max((name for name in known if f'{line} '.startswith(f'{name} ')), key=len)]
            options = options_of(command)
            for _ in range(6 * SCALE):
                more = trials.flags(options) if options and trials.rng.randrange(5) else [trials.rng.choice(TEXTS)]
                words, dashes, rest = line.partition(' -- ')
                trials.run(main, [*words.split(), *more, *(dashes + rest).split()])
        for _ in range(30 * SCALE):
            content = damaged(MANIFEST, trials.rng)
            Path('web.json').write_text(json.dumps(content))
            trials.run(main, [trials.rng.choice(['apply', 'create']), '-f', 'web.json', '--dry-run=server'], content)
    trials.check()


def start(words: list[str]) -> object:
    """Run a command that would create a cluster, and remove what it has written."""
    before = set(os.listdir())
    try:
        return main(words)
    finally:
        for name in {*os.listdir(), os.environ['HOME']} - before:
            shutil.rmtree(name, ignore_errors=True)


@pytest.mark.parametrize('line', ['cluster up', 'kind create cluster', 'envtest'])
def test_the_commands_that_start_a_cluster_take_or_refuse_their_flags(trials, line):
    options = options_of(dict(commands())[line])
    for _ in range(30 * SCALE):
        trials.run(start, [*line.split(), *trials.flags(options)])
    trials.run(start, line.split())
    trials.check()


def test_a_wrong_value_in_kubelings_file_is_taken_or_refused(trials):
    keys = [option.removeprefix('--') for option in options_of(dict(commands())['cluster up'])]
    for _ in range(40 * SCALE):
        role = trials.rng.choice([*configfile.SECTIONS, None, None])
        key = trials.rng.choice(settings_of(components.ENTRY_POINTS[role].load()[1]) if role else keys)
        content = {key: wrong_value(trials.rng)}
        Path('my.yaml').write_text(json.dumps({role: content} if role else content))
        trials.run(start, ['cluster', 'up', '--config=my.yaml'], content)
    trials.check()


KIND = {
    'kind': 'Cluster', 'apiVersion': 'kind.x-k8s.io/v1alpha4', 'name': 'k',
    'featureGates': {'ImageVolume': True}, 'runtimeConfig': {'api/beta': 'true'},
    'networking': {'apiServerPort': 7443, 'podSubnet': '10.251.0.0/16', 'serviceSubnet': '10.252.0.0/16'},
    'nodes': [{
        'role': 'control-plane', 'image': 'node:v1.35.0', 'labels': {'a': 'b'},
        'extraMounts': [{'hostPath': 'folder', 'containerPath': '/b'}],
        'extraPortMappings': [{'containerPort': 80, 'hostPort': 8080, 'listenAddress': '127.0.0.1', 'protocol': 'tcp'}],
        'kubeadmConfigPatches': ['{kind: InitConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: c=d}}}'],
    }],
}  # fmt: skip


def test_a_wrong_value_in_kinds_file_is_taken_or_refused(trials):
    for _ in range(60 * SCALE):
        content = damaged(KIND, trials.rng)
        Path('kind.yaml').write_text(json.dumps(content))
        trials.run(start, ['kind', 'create', 'cluster', '--config=kind.yaml'])
    trials.check()


KUBECONFIG = {
    'current-context': 'a',
    'contexts': [{'name': 'a', 'context': {'cluster': 'a', 'user': 'a', 'namespace': 'a'}}],
    'clusters': [{'name': 'a', 'cluster': {'server': 'https://127.0.0.1:1', 'insecure-skip-tls-verify': True}}],
    'users': [{'name': 'a', 'user': {'token': 'a', 'as': 'b', 'as-groups': ['c']}}],
}


def test_a_wrong_value_in_a_kubeconfig_is_taken_or_refused(trials, monkeypatch):
    def connect(*_):
        raise Started

    monkeypatch.setattr(Http, '_connect', connect)
    for _ in range(150 * SCALE):
        content = damaged(KUBECONFIG, trials.rng)
        Path('config').write_text(json.dumps(content))
        trials.run(main, ['--kubeconfig=config', 'get', 'pods'], content)
    trials.check()


AUDIT = {
    'apiVersion': 'audit.k8s.io/v1',
    'rules': [{'level': 'None', 'users': ['a'], 'resources': [{'group': '', 'resources': ['pods']}]}],
}
SCHEDULER = {
    'apiVersion': 'kubescheduler.config.k8s.io/v1',
    'kind': 'KubeSchedulerConfiguration',
    'profiles': [{'schedulerName': 'a', 'plugins': {'score': {'enabled': [{'name': 'ImageLocality', 'weight': 2}]}}}],
}
DEVICES = [{'name': 'gpu', 'count': 1, 'attributes': {'a': 1}, 'capacity': {'memory': '1Gi'}, 'env': {'A': 'b'}}]


@pytest.mark.parametrize(
    ('document', 'read'),
    [
        (AUDIT, Policy.load),
        (SCHEDULER, read_policy),
        (DEVICES, lambda file, env: declared.load_device_groups([str(file)], env)),
    ],
    ids=['audit', 'scheduler', 'devices'],
)
def test_a_wrong_value_in_the_file_of_a_component_is_taken_or_refused(trials, document, read):
    def program(_: list[str]) -> int:
        try:
            read(Path('settings.yaml'), Env.real())
        except BadSetting:
            return 1
        return 0

    for content in (document, *(damaged(document, trials.rng) for _ in range(100 * SCALE))):
        Path('settings.yaml').write_text(json.dumps(content))
        trials.run(program, [], content)
    trials.check()


def test_the_programs_for_envtest_take_or_refuse_their_flags(trials):
    usual = ['--secure-port=1', '--etcd-servers=http://127.0.0.1:2', '--client-ca-file=ca', '--cert-dir=folder']
    upstream = ['service-node-port-range', 'service-cluster-ip-range', 'emulated-version', 'with', 'bind-address']
    names = [f'--{name}' for name in (*settings_of(ApiConfig), *DURATIONS, *upstream * 3)]
    for _ in range(150 * SCALE):
        trials.run(lambda words: envtest.run('api', apiserver.main, [*usual, *words]), trials.flags(names))
    for text in TEXTS:
        for words in (
            ['--data-dir=a', f'--listen-client-urls={text}'],
            [f'--data-dir={text}', '--listen-client-urls=127.0.0.1:1'],
        ):
            trials.run(lambda words: envtest.run('etcd', etcd.main, words), words)
    trials.check()


def test_the_store_takes_or_refuses_etcds_flags_and_file(trials):
    for _ in range(150 * SCALE):
        trials.run(
            lambda words: kstore.main(words, like_etcd=True), trials.flags([f'--{n}' for n in sources.SUPPORTED])
        )
        content = {trials.rng.choice([*sources.SUPPORTED, 'peer-transport-security']): wrong_value(trials.rng)}
        Path('etcd.yaml').write_text(json.dumps(content))
        trials.run(kstore.main, ['--config-file=etcd.yaml'], content)
    trials.check()


@pytest.mark.parametrize('role', configfile.SECTIONS)
def test_a_component_takes_or_refuses_its_flags(trials, role):
    config = components.ENTRY_POINTS[role].load()[1]
    required = [f'--{name.replace("_", "-")}=a' for name, field in config.model_fields.items() if field.is_required()]
    names = [f'--{name}' for name in settings_of(config)]
    for _ in range(60 * SCALE):
        trials.run(lambda words: int(not config.load([*required, *words], prog=role)), trials.flags(names))
    trials.check()
