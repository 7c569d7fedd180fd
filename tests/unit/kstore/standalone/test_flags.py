"""etcd's flags, variables and file: each is followed, ignored with a warning, or refused by name."""

import re
import shlex
from pathlib import Path

import pytest

from kcore.env import Env
from kstore.__main__ import _takes_etcd_flags, main
from kstore.config import StoreConfig
from kstore.standalone import identity, launch, sources
from kstore.standalone.flags import EtcdFlags

TLS = '--listen-client-urls https://127.0.0.1:1 --cert-file c --key-file k'


def parse(line: str, **environ: str) -> EtcdFlags:
    return EtcdFlags.model_validate(sources.collect(shlex.split(line), environ, Env.real().disk))


def test_no_flags_give_the_addresses_and_the_directory_of_etcd():
    flags = parse('')
    assert (flags.directory, flags.client_urls) == (Path('default.etcd'), ('http://localhost:2379',))
    assert flags.first_members() == {'default': ('http://localhost:2380',)}


@pytest.mark.parametrize(
    ('line', 'wanted'),
    [
        ('', {'compact_age_s': 0, 'compact_count': 0, 'quota_mb': 2048, 'election_ticks': 12, 'hash_check_s': 600}),
        ('--auto-compaction-retention 2', {'compact_age_s': 7200, 'compact_count': 0, 'compact_step': 1}),
        ('-auto-compaction-retention=1m30s', {'compact_age_s': 90}),
        ('--auto-compaction-mode revision --auto-compaction-retention 7', {'compact_age_s': 0, 'compact_count': 7}),
        ('--quota-backend-bytes 8589934592', {'quota_mb': 8192}),
        ('--max-request-bytes 33554432', {'max_request_bytes': 3 << 20}),
        ('--quota-backend-bytes -1', {'quota_mb': 0}),
        ('--heartbeat-interval 100 --election-timeout 1000', {'heartbeat_ticks': 4, 'election_ticks': 40}),
        ('--heartbeat-interval 10', {'tick_ms': 5, 'heartbeat_ticks': 2, 'election_ticks': 12}),
        ('--election-timeout 5000', {'heartbeat_ticks': 2, 'election_ticks': 200, 'request_timeout_s': 15}),
        ('--snapshot-count=10000 --log-level warn', {'log_keep_entries': 5000, 'log_level': 'warning'}),
        ('--experimental-watch-progress-notify-interval=5s', {'watch_progress_s': 5}),
        ('--listen-metrics-urls http://localhost:2381 --logger=zap', {'http': '127.0.0.1:2381'}),
        ('--enable-pprof --enable-grpc-gateway=false --enable-v2=0', {'pprof': True, 'gateway': False}),
        (f'{TLS} --trusted-ca-file ca', {'certificate_users': False}),
        (f'{TLS} --trusted-ca-file ca --client-cert-auth', {'certificate_users': True}),
    ],
)
def test_flags_become_the_settings_of_a_member(line: str, wanted: dict[str, object]):
    config = StoreConfig(data_dir=Path('d'), **parse(line).tuning())
    assert {name: getattr(config, name) for name in wanted} == wanted


@pytest.mark.parametrize(
    ('line', 'said'),
    [
        ('--nmae a', '--nmae is unknown'),
        ('--proxy on --discovery-srv example.org', 'a separate cluster\nkstore: --discovery-srv is not supported'),
        (f'{TLS} --client-crl-file revoked', '--client-crl-file is not supported, and cannot be ignored'),
        (f'{TLS} --tls-min-version TLS1.3', '--tls-min-version is not supported, and cannot be ignored'),
        ('--name a --flush-ms 5', '--flush-ms is a flag of `python -m kstore`'),
        ('--name', '--name needs a value'),
        ('--client-cert-auth true', "'true' is no flag"),
        (
            '--listen-client-urls 127.0.0.1:2379',
            "--listen-client-urls: value 1: '127.0.0.1:2379' is not http://HOST:PORT",
        ),
        ('--listen-peer-urls unix://a:1', '--listen-peer-urls: value 1'),
        ('--listen-client-urls http://0.0.0.0:2379', '--advertise-client-urls is needed'),
        ('--listen-client-urls https://127.0.0.1:1', 'an https URL needs --cert-file and --key-file, or --auto-tls'),
        ('--cert-file c --key-file k --client-cert-auth', '--listen-client-urls has no https URL'),
        (f'{TLS} --client-cert-auth', '--trusted-ca-file is needed'),
        ('--listen-peer-urls https://a:1 --peer-cert-file c --peer-key-file k', '--peer-trusted-ca-file is needed'),
        ('--heartbeat-interval 100 --election-timeout 400', 'at least 5 times --heartbeat-interval'),
        ('--auto-compaction-retention soon', '--auto-compaction-retention must be hours'),
        ('--bcrypt-cost 2', '--bcrypt-cost: '),
        ('--initial-cluster-state old', '--initial-cluster-state: '),
        ('--config-file /missing.yml', '--config-file /missing.yml: No such file'),
    ],
)
def test_a_mistake_is_refused_with_the_name_of_its_flag(line: str, said: str, capsys: pytest.CaptureFixture[str]):
    assert launch.main(shlex.split(line)) == 2
    assert said in capsys.readouterr().err


@pytest.mark.parametrize(
    ('line', 'said'),
    [
        ('--initial-cluster a=http://a:1', 'no member with the --name default'),
        ('--initial-cluster default=http://a:1,b=http://a:1', 'has http://a:1 twice'),
        ('--initial-cluster http://a:1', 'is not NAME=URL'),
        ('--initial-cluster default=http://a..b:1', 'is not http://HOST:PORT'),
        ('--initial-cluster default=http://a:1 --initial-advertise-peer-urls http://b:1', 'other URLs than'),
    ],
)
def test_a_wrong_list_of_members_matters_only_to_a_first_start(line: str, said: str):
    flags = parse(line)
    with pytest.raises(ValueError, match=said):
        flags.first_members()


def test_a_flag_overrides_its_variable_and_only_settings_of_etcd_are_refused():
    environ = {'ETCD_NAME': 'a', 'ETCD_DATA_DIR': '/d', 'ETCD_WAL_DIR': '', 'ETCD_PORT': 'tcp://service:2379'}
    flags = parse('--name b', **environ)
    assert (flags.name, flags.directory, sources.unknown_variables(environ)) == ('b', Path('/d'), ['ETCD_PORT'])
    with pytest.raises(sources.BadFlags, match='ETCD_DISCOVERY_SRV is not supported'):
        parse('', ETCD_DISCOVERY_SRV='example.org')


@pytest.fixture
def warnings_of(monkeypatch, capsys):
    """Run the command up to the member's start, and return its warnings."""
    monkeypatch.setattr(launch.process, 'main', lambda *args, ready: 0)

    def run(line):
        assert launch.main(shlex.split(line)) == 0
        return [line.removeprefix('kstore: warning: ') for line in capsys.readouterr().err.splitlines()]

    return run


@pytest.mark.parametrize(
    ('line', 'said'),
    [
        ('--wal-dir /w', '--wal-dir is ignored'),
        ('--max-request-bytes 33554432', '--max-request-bytes is lowered'),
        ('-debug -name a', '-debug is ignored'),
        ('--unsafe-no-fsync', '--unsafe-no-fsync is ignored: this store always works as with false'),
        (f'{TLS} --peer-cert-allowed-cn a', '--peer-cert-allowed-cn is ignored'),
        ('--peer-auto-tls', '--listen-peer-urls has no https URL, so its certificate is ignored'),
        ('--listen-metrics-urls https://a:1,http://a:2', 'https://a:1 is ignored'),
        ('--log-outputs systemd/journal,stdout', 'all targets but the first are ignored'),
    ],
)
def test_a_setting_that_costs_neither_safety_nor_data_gets_a_warning(line, said, warnings_of):
    [warning] = warnings_of(line)
    assert said in warning


def test_variables_and_files_get_the_same_warnings(warnings_of, monkeypatch, tmp_path):
    monkeypatch.setenv('ETCD_INITIAL_ELECTION_TICK_ADVANCE', 'false')
    assert warnings_of('') == ['ETCD_INITIAL_ELECTION_TICK_ADVANCE is ignored']
    file = tmp_path / 'etcd.yml'
    file.write_text('{max-wals: 5, proxy: off, cipher-suites: [A, B], colour: red, discovery: null}')
    wanted = ['max-wals is ignored', 'cipher-suites is ignored', 'colour is unknown and ignored']
    assert warnings_of(f'--config-file {file}') == [f'{file}: {line}' for line in wanted]


PAIR = 'cert-file: crt, key-file: key'


@pytest.mark.parametrize(
    ('side', 'scheme', 'known', 'unknown', 'consequence'),
    [
        ('peer', 'https', f'{PAIR}, trusted-ca-file: ca', 'peer-client-cert-auth', '; peers need a certificate anyway'),
        (
            'peer',
            'https',
            'auto-tls: true',
            'peer-client-cert-auth',
            '; without trusted-ca-file, peers need no certificate',
        ),
        ('client', 'https', PAIR, 'trusted-ca', '; without trusted-ca-file, clients need no certificate'),
        ('peer', 'http', 'auto-tls: false', 'peer-client-cert-auth', ''),
    ],
)
def test_an_unknown_key_of_tls_gets_a_warning_that_says_who_is_admitted(
    *, side, scheme, known, unknown, consequence, warnings_of, tmp_path
):
    file = tmp_path / 'etcd.yml'
    advertised = 'initial-advertise-peer-urls' if side == 'peer' else 'advertise-client-urls'
    file.write_text(f"""
        listen-{side}-urls: {scheme}://127.0.0.1:1
        {advertised}: {scheme}://127.0.0.1:1
        {side}-transport-security: {{{known}, {unknown}: true}}""")
    [warning] = warnings_of(f'--config-file {file}')
    assert warning.partition(', because')[0] == (
        f'{file}: {side}-transport-security.{unknown} is unknown and ignored{consequence}'
    )


def test_a_file_replaces_flags_and_variables(tmp_path: Path):
    file = tmp_path / 'etcd.yml'
    text = """\ufeffname: m
        wal-dir:
        experimental-watch-progress-notify-interval: 5000000000
        enable-v2: false
        log-outputs: [stderr]
        listen-peer-urls: https://127.0.0.1:1
        peer-transport-security: {auto-tls: true, cert-file: }
    """
    file.write_text(re.sub(r'\n *', '\r\n', text))
    flags = parse(f'--config-file {file} --data-dir /d', ETCD_NAME='a')
    assert (flags.directory, flags.peer_auto_tls, flags.watch_progress_notify_interval) == (Path('m.etcd'), True, 5)
    for text, said in (
        ('{listen-peer-urls: "https://a:1", peer-transport-security: {allowed-cn: [a]}}', 'allowed-cn is not supp'),
        ('client-transport-security: [client-cert-auth]', 'client-transport-security is no mapping'),
        ('[', 'etcd.yml:'),
        ('- a', 'is no mapping'),
    ):
        file.write_text(text)
        with pytest.raises(sources.BadFlags, match=said):
            parse(f'--config-file {file}')


@pytest.mark.parametrize(
    ('line', 'as_module', 'as_script'),
    [
        ('', False, True),
        ('--data-dir d', False, True),
        ('--data-dir d --no-join --quota-mb=1', False, False),
        ('--data-dir d --mistyped', False, True),
        ('--id 2 --listen a:1', False, False),
        ('--data-dir d --name a', True, True),
    ],
)
def test_the_released_command_keeps_its_own_flags(line: str, as_module: bool, as_script: bool):
    assert (_takes_etcd_flags(line.split(), False), _takes_etcd_flags(line.split(), True)) == (as_module, as_script)


def test_a_mistyped_flag_among_the_released_ones_is_named_alone(capsys: pytest.CaptureFixture[str]):
    with pytest.raises(SystemExit):
        main(['--data-dir', 'd', '--flush-ms', '50', '--quota-md', '3'])
    assert capsys.readouterr().err.endswith('unrecognized arguments: --quota-md 3\n')


def test_founders_agree_on_their_cluster_only_with_the_same_list_token_and_backup():
    both = {'a': ['http://a:1'], 'b': ['http://b:1']}
    first = identity.founder('a', both, 't')
    assert identity.founder('b', dict(reversed(both.items())), 't')[2:4] == first[2:4]
    others = [('a', {'a': both['a']}, 't'), ('a', both, 'u'), ('a', both, 't', 9)]
    assert first.cluster not in {identity.founder(*arguments).cluster for arguments in others}
