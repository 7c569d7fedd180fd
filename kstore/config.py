"""The settings of one store member; every relation between them is checked here, before anything starts."""

from pathlib import Path
from typing import Annotated

from kcore.settings import Address, Config, Field, relation
from kcore.validation import CheckedBy

ADVICE = (
    'If a majority of the members is healthy, remove this member and add it anew with an empty directory '
    '(`python -m kstore members`). Otherwise restore a backup (`python -m kstore snapshot restore`), which loses the '
    'writes after it'
)


def _ids(peers: dict[int, str]) -> dict[int, str]:
    if any(not 0 < member < 1 << 31 for member in peers):
        raise ValueError('member ids must be positive integers')
    if len(set(peers.values())) < len(peers):
        raise ValueError('two members have the same address')
    return peers


class StoreConfig(Config):
    """Run one member of the replicated store; `python -m kstore help` lists the verbs that talk to running ones."""

    env_prefix = 'KSTORE_'
    latency_critical = True

    id: int = Field(1, gt=0, lt=1 << 31, description='ID of this member; a key of --peers.')
    data_dir: Path = Field(description='Directory for the log and the state; created if missing.')
    listen: Address = Field('127.0.0.1:2390', description='HOST:PORT for both clients and peers.')
    peers: Annotated[dict[int, Address], CheckedBy(_ids)] = Field(
        {}, description='All members as ID=HOST:PORT,...; empty for a single member.'
    )
    join: bool = Field(False, description='Join a running cluster, after `members add`; --peers names its members.')
    existing: bool = Field(False, description='This member has run before: refuse an empty --data-dir as lost data.')
    remedy: str = Field('', description='What a report of damaged data advises, in place of the stand-alone steps.')
    cluster: str = Field(
        'kubeling', min_length=1, description='Name of the cluster. Members of another cluster are refused.'
    )
    http: Address | None = Field(None, description='HOST:PORT for only health and metrics; none by default.')
    gateway: bool = Field(True, description="Serve etcd's JSON gateway below /v3/ on the client port.")
    cors: tuple[str, ...] = Field((), description='Origins of the web pages that may use the client port; * for all.')
    host_whitelist: tuple[str, ...] = Field(
        (), description='Host names that HTTP requests without TLS may use; empty or * for all.'
    )
    pprof: bool = Field(False, description='Serve CPU profiles at /debug/pprof/profile of the client port.')
    max_request_bytes: int = Field(
        1536 << 10, ge=1, le=3 << 20, description="Largest write through etcd's API. One value has at most 1.5 MiB."
    )
    max_concurrent_streams: int = Field(10_000, ge=1, lt=1 << 32, description='Open gRPC calls on one connection.')
    grpc_keepalive_interval_s: float = Field(0.0, ge=0, description='Silence before a gRPC client is pinged; 0: never.')
    grpc_keepalive_timeout_s: float = Field(
        20.0, gt=0, description='Timeout of that ping, which disconnects the client.'
    )
    tls_cert: Path | None = Field(None, description='Certificate of this member (PEM), for clients and peers.')
    tls_key: Path | None = Field(None, description='Private key of --tls-cert.')
    tls_ca: Path | None = Field(None, description='CA of the certificates that clients and peers must present.')
    tick_ms: int = Field(25, ge=5, le=1_000, description='Length of one Raft tick.')
    election_ticks: int = Field(
        12, ge=3, description='Ticks of silence before an election. Long links and load stretch only the default.'
    )
    heartbeat_ticks: int = Field(
        2, ge=1, description='Ticks between heartbeats. An idle leader waits a third of --election-ticks.'
    )
    request_timeout_s: float = Field(5.0, gt=0, description='Longest wait for a leader or a commit.')
    flush_ms: int = Field(
        250, ge=10, le=60_000, description='Delay before applied writes are flushed. The log already has them.'
    )
    compact_age_s: int = Field(300, ge=0, description='How long old revisions are kept; 0: no limit.')
    quota_mb: int = Field(2048, ge=0, description='Puts are refused while the state is this large; 0: no limit.')
    hash_check_s: int = Field(
        600, ge=0, description='How often a member verifies its tables and compares them with the leader; 0: never.'
    )
    watch_progress_s: float = Field(
        600.0, ge=0.1, description="Interval of progress notifications to idle watches of etcd's clients."
    )
    trace_ms: float = Field(
        0.0, ge=0, description='Log the timing of each write that takes longer at the leader; 0: off.'
    )
    compact_count: int = Field(1_000_000, ge=0, description='At most this many old revisions are kept; 0: no limit.')
    compact_step: int = Field(1_000, ge=1, description='Old revisions are compacted once this many are due.')
    log_keep_entries: int = Field(
        10_000, ge=1, description='Applied entries that the log keeps for members that lag. It is cut at twice this.'
    )
    auth_token_ttl_s: int = Field(300, gt=0, description="How long a token of etcd's protocol lasts without use.")
    bcrypt_cost: int = Field(10, ge=4, le=16, description='Cost of the hashes of new passwords.')
    certificate_users: bool = Field(
        True, description="With auth enabled, the common name of a client's certificate names its user."
    )
    root_common_names: tuple[str, ...] = Field(
        (), description='With auth enabled, certificates with these common names act as root.'
    )
    revoked_key: str = Field('', description='The key of a ConfigMap that lists the certificates of removed machines.')

    @relation
    def _relations(self) -> None:
        if self.peers and self.id not in self.peers:
            raise ValueError(f'--peers must name this member, id {self.id}')
        if self.election_ticks < 3 * self.heartbeat_ticks:
            raise ValueError('--election-ticks must be at least 3 times --heartbeat-ticks')
        if len({bool(self.tls_cert), bool(self.tls_key), bool(self.tls_ca)}) > 1:
            raise ValueError('--tls-cert, --tls-key and --tls-ca go together')

    @property
    def advice(self) -> str:
        return self.remedy or ADVICE

    @property
    def has_fixed_timeout(self) -> bool:
        """Whether the user has chosen the election timeout."""
        return bool(self.model_fields_set & {'election_ticks', 'tick_ms'})

    @property
    def founders(self) -> tuple[int, ...]:
        """The voters that a new log begins with."""
        return () if self.join else tuple(sorted(self.members))

    @property
    def members(self) -> dict[int, str]:
        return self.peers or {self.id: self.listen}
