"""The flags of etcd that this store supports, and the settings of a member that follow from them."""

import math
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Annotated, Any, Literal

from kcore.ip import split_address
from kcore.log import Level
from kcore.meta.times import duration_ns
from kcore.settings import Config, Field, relation
from kcore.validation import CheckedBy, ConvertedBy
from kstore.config import StoreConfig
from kstore.urls import address_of, check_url, is_secure

TICK_MS = 25
REQUEST_BYTES_MAX = 3 << 20
"""The upper bound of `StoreConfig.max_request_bytes`."""
_LEVELS = {'warn': 'warning', 'panic': 'error', 'fatal': 'error'}
_ANY_HOST = ('0.0.0.0', '::')  # noqa: S104 — only compared


def _seconds(value: Any) -> Any:
    """A duration of Go. A plain number counts seconds, as the defaults are shown."""
    return duration_ns(value) / 1e9 if isinstance(value, str) and not value.isdecimal() else value


def _own(name: str) -> Any:
    """A field of `StoreConfig`, with its default, bounds and help, for use as one of etcd's flags."""
    return StoreConfig.model_fields[name]


Urls = tuple[Annotated[str, CheckedBy(check_url)], ...]
Seconds = Annotated[float, ConvertedBy(_seconds)]


def _level(level: str) -> str:
    """Our name for one of etcd's levels."""
    return _LEVELS.get(level, level)


class EtcdFlags(Config):
    """Run one member of the replicated store. `kstore help` lists the verbs that talk to running ones."""

    latency_critical = True

    name: str = Field('default', max_length=255, description='Name of this member.')
    data_dir: Path | None = Field(None, description='Directory for the log and the state; default: NAME.etcd.')
    config_file: Path | None = Field(None, description='YAML file that replaces all flags and variables.')
    listen_client_urls: Urls = Field(('http://localhost:2379',), min_length=1, description='Where clients connect.')
    advertise_client_urls: Urls = Field((), description='Client URLs in the member list; default: those listened on.')
    listen_peer_urls: Urls = Field(('http://localhost:2380',), min_length=1, description='Where members connect.')
    listen_metrics_urls: Urls = Field((), description='One more http URL for health and metrics.')
    initial_advertise_peer_urls: Urls = Field(
        (), description='Peer URLs in the member list; default: those in --initial-cluster, or those listened on.'
    )
    initial_cluster: str = Field('', description='The first members as NAME=URL,...; default: this one alone.')
    initial_cluster_state: Literal['new', 'existing'] = Field(
        'new', description='Whether an empty directory bootstraps a cluster, or joins one after `etcdctl member add`.'
    )
    initial_cluster_token: str = Field('etcd-cluster', description='Tells clusters with the same URLs apart.')
    force_new_cluster: bool = Field(
        False, description='Continue as the only member, after the quorum is lost for good.'
    )
    cert_file: Path | None = Field(None, description='Certificate (PEM) for https client URLs.')
    key_file: Path | None = Field(None, description='Private key of --cert-file.')
    trusted_ca_file: Path | None = Field(None, description='CA of the certificates that clients must then present.')
    client_cert_auth: bool = Field(False, description="The common name of a client's certificate is its user.")
    auto_tls: bool = Field(False, description='Use a self-signed certificate in place of --cert-file.')
    peer_cert_file: Path | None = Field(None, description='Certificate (PEM) for https peer URLs.')
    peer_key_file: Path | None = Field(None, description='Private key of --peer-cert-file.')
    peer_trusted_ca_file: Path | None = Field(None, description='CA of the certificates that members must present.')
    peer_client_cert_auth: bool = Field(False, description='Insist on --peer-trusted-ca-file.')
    peer_auto_tls: bool = Field(False, description='Encrypt between members without verifying them.')
    quota_backend_bytes: int = Field(0, description='Puts are refused at this size of the state; 0: 2 GiB; -1: never.')
    auto_compaction_mode: Literal['periodic', 'revision'] = Field(
        'periodic', description='What --auto-compaction-retention counts.'
    )
    auto_compaction_retention: str = Field(
        '0', description='History to keep: hours, a duration such as 5m, or revisions; 0: all.'
    )
    snapshot_count: int = Field(20_000, ge=2, description='Applied entries at which the log is cut to half of them.')
    heartbeat_interval: int | None = Field(
        None, ge=5, le=10_000, description='Milliseconds between heartbeats; default: 50.'
    )
    election_timeout: int | None = Field(
        None,
        ge=25,
        le=50_000,
        description='Milliseconds of silence before an election; default: 6 heartbeats, or more on long links.',
    )
    corrupt_check_time: Seconds = Field(
        600, ge=0, description='Time between comparisons with the contents of the leader, such as 10m; 0: never.'
    )
    watch_progress_notify_interval: Seconds = Field(
        600, ge=0.1, description='Time between progress notifications to an idle watch, such as 5s.'
    )
    max_request_bytes: int = Field(
        1536 << 10, ge=1, description='Largest write, up to 3 MiB. A value has at most 1.5 MiB.'
    )
    max_concurrent_streams: int = _own('max_concurrent_streams')
    grpc_keepalive_interval: Seconds = Field(
        7200, ge=0, description='Silence before a gRPC client is pinged, such as 2h; 0: never.'
    )
    grpc_keepalive_timeout: Seconds = Field(
        20, ge=0, description='Timeout of that ping, which disconnects the client, such as 20s; 0: no pings.'
    )
    grpc_keepalive_min_time: Seconds = Field(
        5, ge=0, description='Clients may ping this often, such as 5s. Unlike etcd, this store allows faster pings too.'
    )
    enable_grpc_gateway: bool = _own('gateway')
    cors: tuple[str, ...] = Field((), description='Origins of the web pages that may use the client URLs; * for all.')
    host_whitelist: tuple[str, ...] = Field((), description='Host names that requests without TLS may use.')
    auth_token_ttl: int = _own('auth_token_ttl_s')
    bcrypt_cost: int = _own('bcrypt_cost')
    enable_pprof: bool = _own('pprof')
    log_outputs: str = Field('stderr', description='Where the log goes: stderr, stdout or one file.')
    log_level: Annotated[Level, ConvertedBy(_level)] = _own('log_level')

    @relation
    def _relations(self) -> None:
        self._check_tls('', self.listen_client_urls, self.client_cert_auth)
        self._check_tls('peer-', self.listen_peer_urls, self.peer_client_cert_auth)
        if len(set(map(is_secure, self.listen_peer_urls))) > 1:
            raise ValueError('--listen-peer-urls must be all http or all https')
        if not self.advertise_client_urls and any(map(_is_wildcard, self.listen_client_urls)):
            raise ValueError('--advertise-client-urls is needed when --listen-client-urls names every address')
        if self.election_timeout and self.heartbeat_interval and self.election_timeout < 5 * self.heartbeat_interval:
            raise ValueError('--election-timeout must be at least 5 times --heartbeat-interval')
        self._compaction()

    def _check_tls(self, side: str, urls: Urls, verify: bool) -> None:
        cert, key, ca, auto = (
            getattr(self, f'{side}{name}'.replace('-', '_'))
            for name in ('cert_file', 'key_file', 'trusted_ca_file', 'auto_tls')
        )
        if bool(cert) != bool(key):
            raise ValueError(f'--{side}cert-file and --{side}key-file go together')
        if any(map(is_secure, urls)):
            if not cert and not auto:
                raise ValueError(f'an https URL needs --{side}cert-file and --{side}key-file, or --{side}auto-tls')
            if not ca and (verify or (side and cert)):
                raise ValueError(f'--{side}trusted-ca-file is needed to verify certificates')
        elif ca or verify:
            flag = f'--{side}client-cert-auth' if verify else f'--{side}trusted-ca-file'
            raise ValueError(f'{flag} demands certificates, but --listen-{side or "client-"}urls has no https URL')

    def ignored(self) -> Iterator[str]:
        """A warning for each value that has no effect."""
        sides = (
            ('client', self.listen_client_urls, self.cert_file or self.auto_tls),
            ('peer', self.listen_peer_urls, self.peer_cert_file or self.peer_auto_tls),
        )
        for side, urls, has_certificate in sides:
            if has_certificate and not any(map(is_secure, urls)):
                yield f'--listen-{side}-urls has no https URL, so its certificate is ignored and nothing is encrypted'
        for url in self.listen_metrics_urls:
            if url != self._metrics_url():
                yield f'--listen-metrics-urls: {url} is ignored, because only the first http URL is served'
        if self.max_request_bytes > REQUEST_BYTES_MAX:
            yield f'--max-request-bytes is lowered to {REQUEST_BYTES_MAX}, and larger requests are refused'
        if ',' in self.log_outputs:
            yield '--log-outputs: all targets but the first are ignored'

    def _metrics_url(self) -> str | None:
        return next((url for url in self.listen_metrics_urls if not is_secure(url)), None)

    @property
    def directory(self) -> Path:
        return self.data_dir or Path(f'{self.name}.etcd')

    @property
    def client_urls(self) -> Urls:
        return tuple(sorted(self.advertise_client_urls or self.listen_client_urls))

    def first_members(self) -> dict[str, Urls]:
        """The peer URLs of each member of `--initial-cluster`, this one included. Raises ValueError."""
        own = self.initial_advertise_peer_urls
        if not self.initial_cluster:
            local = (url.replace('0.0.0.0', 'localhost') if _is_wildcard(url) else url for url in self.listen_peer_urls)  # noqa: S104
            return {self.name: tuple(sorted(own or local))}
        members: dict[str, Urls] = {}
        for pair in filter(None, map(str.strip, self.initial_cluster.split(','))):
            name, equals, url = pair.partition('=')
            if not equals:
                raise ValueError(f'--initial-cluster: {pair!r} is not NAME=URL')
            if any(url in urls for urls in members.values()):
                raise ValueError(f'--initial-cluster has {url} twice')
            members[name] = tuple(sorted((*members.get(name, ()), check_url(url))))
        if self.name not in members:
            raise ValueError(f'--initial-cluster has no member with the --name {self.name}')
        if own and _plain(own) != _plain(members[self.name]):
            raise ValueError(f'--initial-cluster gives {self.name} other URLs than --initial-advertise-peer-urls')
        return members

    def tuning(self) -> dict[str, Any]:
        """The fields of `StoreConfig` that do not depend on the member's identity."""
        heartbeat = self.heartbeat_interval or min(50, (self.election_timeout or 300) // 5)
        election = self.election_timeout or 6 * heartbeat
        tick = max(5, math.gcd(heartbeat, TICK_MS))
        timing = {'tick_ms': tick, 'heartbeat_ticks': heartbeat // tick, 'election_ticks': election // tick}
        quota = self.quota_backend_bytes or 2 << 30
        metrics = self._metrics_url()
        return {
            'log_level': self.log_level,
            'http': metrics and listening_address(metrics),
            **(timing if self.heartbeat_interval or self.election_timeout else {}),  # only the default is stretched
            'request_timeout_s': 5 + 2 * election / 1000,
            'quota_mb': max(0, math.ceil(quota / (1 << 20))),
            'hash_check_s': math.ceil(self.corrupt_check_time),
            'log_keep_entries': self.snapshot_count // 2,
            'compact_step': 1,
            'watch_progress_s': self.watch_progress_notify_interval,
            'max_request_bytes': min(self.max_request_bytes, REQUEST_BYTES_MAX),
            'max_concurrent_streams': self.max_concurrent_streams,
            **self._keepalive(),
            'gateway': self.enable_grpc_gateway,
            'cors': list(self.cors),
            'host_whitelist': list(self.host_whitelist),
            'auth_token_ttl_s': self.auth_token_ttl,
            'bcrypt_cost': self.bcrypt_cost,
            'certificate_users': self.client_cert_auth,
            'pprof': self.enable_pprof,
            **self._compaction(),
        }

    def _keepalive(self) -> dict[str, float]:
        """The settings for gRPC pings.

        As in etcd, either time at 0 turns them off, and the interval is at least 1 s.
        """
        if not (self.grpc_keepalive_interval and self.grpc_keepalive_timeout):
            return {}
        return {
            'grpc_keepalive_interval_s': max(self.grpc_keepalive_interval, 1.0),
            'grpc_keepalive_timeout_s': self.grpc_keepalive_timeout,
        }

    def _compaction(self) -> dict[str, int]:
        text = self.auto_compaction_retention
        if self.auto_compaction_mode == 'revision':
            if not text.isdecimal():
                raise ValueError('--auto-compaction-retention must be a number of revisions')
            return {'compact_age_s': 0, 'compact_count': int(text)}
        try:
            seconds = 3600 * int(text) if text.isdecimal() else _seconds(text)
        except ValueError:
            seconds = -1
        if seconds < 0:
            raise ValueError('--auto-compaction-retention must be hours, or a duration such as 5m')
        return {'compact_age_s': math.ceil(seconds), 'compact_count': 0}


def listening_address(url: str) -> str:
    """The `HOST:PORT` to bind. `localhost` is IPv4 alone, as in Go: a container may lack `::1`."""
    return address_of(_plain([url])[0])


def _plain(urls: Iterable[str]) -> list[str]:
    return sorted(url.replace('//localhost:', '//127.0.0.1:') for url in urls)


def _is_wildcard(url: str) -> bool:
    return split_address(address_of(url))[0] in _ANY_HOST
