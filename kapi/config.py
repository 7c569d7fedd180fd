"""Settings of the API server process."""

from pathlib import Path
from typing import Annotated, Literal

from kapi import addons as manifests
from kcore.contracts.pace import PACE_HELP, PaceName
from kcore.contracts.programs import ALLOW_BY_FLAG, MachinePrograms
from kcore.ip import ip_ranges, join_ranges
from kcore.settings import Address, Config, Field, Networks, relation
from kcore.validation import CheckedBy

OIDC_ALGORITHMS = ('ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512', 'RS256', 'RS384', 'RS512')
AuthorizationMode = Literal['AlwaysAllow', 'AlwaysDeny', 'Node', 'RBAC', 'Webhook']
ReviewVersion = Literal['v1', 'v1beta1']


def _known_addons(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if name not in manifests.names():
            raise ValueError(f'there is no add-on {name!r}; known: {", ".join(manifests.names())}')
    return names


def _network(value: str) -> str:
    networks = ip_ranges(value, strict=False)
    if any(network.num_addresses < 16 for network in networks):
        raise ValueError('must hold at least 16 addresses')
    return join_ranges(networks)


class ApiConfig(Config):
    """The Kubernetes API over a replicated store."""

    env_prefix = 'KAPI_'

    listen: Address = Field('127.0.0.1:6443', description='Address to serve HTTPS on.')
    advertise: Address | None = Field(None, description='Address that clients use for this server; default: --listen.')
    permit_port_sharing: bool = Field(False, description='Let several API servers listen on one port (SO_REUSEPORT).')
    common_listen: Address | None = Field(
        None, description='A further address, at which other API servers of this machine listen too.'
    )
    storage: str = Field(
        'memory://', description='Storage backend: kstore://host:port,host:port, etcd://host,host or memory://.'
    )
    tls_cert: Path = Field(description='Serving certificate (PEM, chain).')
    tls_key: Path = Field(description='Key of the serving certificate.')
    client_ca: Path = Field(description='CA of trusted client certificates. CN is the user, O the groups.')
    kubelet_client_cert: Path | None = Field(None, description='Client certificate for requests to node agents.')
    kubelet_client_key: Path | None = Field(None, description='Key of --kubelet-client-cert.')
    proxy_client_cert_file: Path | None = Field(
        None, description='Client certificate for aggregated API servers; default: --kubelet-client-cert.'
    )
    proxy_client_key_file: Path | None = Field(None, description='Key of --proxy-client-cert-file.')
    kubelet_ca: Path | None = Field(None, description='CA of the node agents; default: --client-ca.')
    service_cidr: Annotated[str, CheckedBy(_network)] = Field(
        '127.96.0.0/16', description='Addresses for Services; the first is the API itself. Dual stack: two ranges.'
    )
    private_ranges: Networks = Field((), description='Address ranges of pods and Services that only nodes reach.')
    in_container: bool = Field(False, description='Users reach only published ports, which `kctl why` then says.')
    node_port_min: int = Field(30000, ge=1, le=65535, description='First port for NodePort Services.')
    node_port_max: int = Field(32767, ge=1, le=65535, description='Last port for NodePort Services.')
    node_port_address: str = Field(
        '', description='IPv4 address of a node on this machine. No Service gets a node port that a program has there.'
    )
    service_account_issuer: str = Field(
        'https://kubernetes.default.svc.cluster.local', description='Issuer of service account tokens.'
    )
    service_account_signing_key_file: Path | None = Field(
        None, description='Private key (PEM) that signs service account tokens; default: a temporary key.'
    )
    service_account_key_file: tuple[Path, ...] = Field(
        (), description='Additional keys that verify service account tokens.'
    )
    service_account_extend_token_expiration: bool = Field(
        True, description='Let the token that a pod gets by default last a year. It still ends with the pod.'
    )
    api_audiences: tuple[str, ...] = Field((), description='Audiences of the API; default: the issuer.')
    anonymous_auth: bool = Field(True, description='Whether requests without credentials are system:anonymous.')
    authentication_config: Path | None = Field(
        None, description='AuthenticationConfiguration (YAML) with issuers and anonymous paths. Issuers are reloaded.'
    )
    enable_bootstrap_token_auth: bool = Field(True, description='Accept the bootstrap tokens with which nodes join.')
    token_auth_file: Path | None = Field(
        None, description='File of static tokens, one per line: token,user,uid,"group,group".'
    )
    requestheader_client_ca_file: Path | None = Field(None, description='CA of front proxies.')
    requestheader_allowed_names: tuple[str, ...] = Field(
        (), description='Allowed common names of front proxies; empty: any.'
    )
    requestheader_username_headers: tuple[str, ...] = Field(
        ('X-Remote-User',), description='Headers in which a front proxy names the user.'
    )
    requestheader_uid_headers: tuple[str, ...] = Field(('X-Remote-Uid',), description="Headers with that user's uid.")
    requestheader_group_headers: tuple[str, ...] = Field(
        ('X-Remote-Group',), description="Headers with that user's groups."
    )
    requestheader_extra_headers_prefix: tuple[str, ...] = Field(
        ('X-Remote-Extra-',), description="Prefixes of the headers with that user's extra values."
    )
    authentication_token_webhook_config_file: Path | None = Field(None, description='Kubeconfig of a token webhook.')
    authentication_token_webhook_version: ReviewVersion = Field('v1', description='Version of its TokenReviews.')
    authentication_token_webhook_cache_ttl_s: float = Field(
        120.0, ge=0, description='Seconds for which its responses are cached.'
    )
    authorization_config: Path | None = Field(
        None, description='AuthorizationConfiguration (YAML) with the authorizers in order. A change is reloaded.'
    )
    authorization_mode: tuple[AuthorizationMode, ...] = Field(
        (), description='Authorizers in order; default: Node,RBAC, and then Webhook if it has a kubeconfig.'
    )
    authorization_webhook_config_file: Path | None = Field(None, description='Kubeconfig of the mode Webhook.')
    authorization_webhook_version: ReviewVersion = Field('v1', description='Version of its SubjectAccessReviews.')
    authorization_webhook_cache_authorized_ttl_s: float = Field(
        300.0, ge=0, description='Seconds for which its responses that allow a request are cached.'
    )
    authorization_webhook_cache_unauthorized_ttl_s: float = Field(
        30.0, ge=0, description='Seconds for which its other responses are cached.'
    )
    oidc_issuer_url: str = Field('', description='URL of an OpenID Connect provider.')
    oidc_client_id: str = Field('', description='Audience that ID tokens must have.')
    oidc_ca_file: Path | None = Field(None, description='CA of the OpenID Connect provider.')
    oidc_username_claim: str = Field('sub', description='Claim that names the user.')
    oidc_username_prefix: str = Field(
        '', description='Prefix of user names; "-": none. Default: the issuer and "#", or none if the claim is email.'
    )
    oidc_groups_claim: str = Field('', description='Claim that lists the groups.')
    oidc_groups_prefix: str = Field('', description='Prefix of group names.')
    oidc_required_claim: tuple[str, ...] = Field((), description='Claim=value pairs that ID tokens must hold.')
    oidc_signing_algs: tuple[str, ...] = Field(('RS256',), description='Algorithms that ID tokens may be signed with.')
    enable_admission_plugins: tuple[str, ...] = Field(
        (), description='Admission plugins to enable in addition to the defaults.'
    )
    disable_admission_plugins: tuple[str, ...] = Field((), description='Default admission plugins to disable.')
    require_default_account: bool = Field(
        True, description="Refuse a pod if its namespace's default ServiceAccount is missing. A controller makes that."
    )
    admission_control_config_file: Path | None = Field(
        None,
        description="AdmissionConfiguration (YAML): Pod Security's defaults, directories of webhooks and policies.",
    )
    config_mounts: dict[str, str] = Field(
        {}, description="PATH=SOURCE pairs: where to find the paths inside configuration files, as by kind's volumes."
    )
    kubernetes_version: str = Field(
        '', description="Release of Kubernetes, such as 1.35; default: the cluster's, or else the newest."
    )
    feature_gates: tuple[str, ...] = Field((), description="Name=true and Name=false pairs; default: the cluster's.")
    runtime_config: tuple[str, ...] = Field(
        (), description="APIs to enable or disable, such as batch/v1=false; default: the cluster's."
    )
    release_file: Path | None = Field(None, description='File through which kctl reads and changes these three.')
    machine_programs: MachinePrograms = Field(
        'allow', description='Whether pods may have host:, py:// and venv: images. Each node decides for itself too.'
    )
    machine_programs_remedy: str = Field(
        ALLOW_BY_FLAG.format(component='API server'), description='How to allow such images, as their refusal says it.'
    )
    pace: PaceName = Field('kubeling', description=PACE_HELP)
    addons: bool = Field(False, description='Install the built-in add-ons, such as the default StorageClass.')
    disable_addons: Annotated[tuple[str, ...], CheckedBy(_known_addons)] = Field(
        (), description='Add-ons that --addons leaves out.'
    )
    admission_modules: tuple[str, ...] = Field((), description='Python modules with admission plugins.')
    encryption_key_file: Path | None = Field(
        None, description='Keys that encrypt Secrets at rest; default: no encryption.'
    )
    skip_unreadable_secrets: bool = Field(
        default=False, description='Start without the Secrets that no key decrypts, so that they can be deleted.'
    )
    keep_stored_templates: bool = Field(
        False, description='Leave pod templates in an old stored form as they are; needed on several machines.'
    )
    audit_policy_file: Path | None = Field(None, description='Audit policy (YAML).')
    audit_log_path: Path | None = Field(
        None, description='File for audit events as lines of JSON; -: stdout. Needs a policy.'
    )
    audit_log_maxsize: int = Field(100, ge=0, description='MiB after which the audit log becomes <name>.1; 0: 100.')
    audit_log_maxbackup: int = Field(1, ge=0, description='Number of rotated audit logs to keep; 0: all.')
    history_dir: Path | None = Field(
        None, description='Directory for the history of objects, one per server; default: at most 32 MiB of memory.'
    )
    history_retention_s: int = Field(86_400, ge=0, description='Seconds that the history reaches back; 0: no history.')
    history_max_mib: int = Field(256, ge=1, description='MiB after which the oldest history is deleted.')
    gap_dir: Path | None = Field(None, description="Directory for this server's list of gaps; see `kctl help strict`.")
    watch_history_mib: int = Field(64, ge=1, description='MiB of recent changes that are kept for watches to resume.')
    event_ttl_s: int = Field(3600, ge=10, description='Seconds that Events are kept.')
    max_requests_inflight: int = Field(
        400, ge=0, description="Seats for reads, and an administrator's limit of them; 0: no limit."
    )
    max_mutating_requests_inflight: int = Field(
        200, ge=0, description='The same for writes. Both kinds share all seats.'
    )
    request_timeout_s: float = Field(60.0, gt=0, description='Timeout of all requests except watches and streams.')

    @property
    def chosen_addons(self) -> list[str]:
        return [name for name in manifests.names() if self.addons and name not in self.disable_addons]

    @property
    def proxy_client_pair(self) -> tuple[str, str] | None:
        """The certificate and key files that identify this server to aggregated servers."""
        if self.proxy_client_cert_file is not None and self.proxy_client_key_file is not None:
            return str(self.proxy_client_cert_file), str(self.proxy_client_key_file)
        if self.kubelet_client_cert is not None and self.kubelet_client_key is not None:
            return str(self.kubelet_client_cert), str(self.kubelet_client_key)
        return None

    @property
    def authorization_modes(self) -> tuple[AuthorizationMode, ...]:
        """The authorizers in order, unless `authorization_config` is set."""
        if self.authorization_mode:
            return self.authorization_mode
        return ('Node', 'RBAC', 'Webhook') if self.authorization_webhook_config_file else ('Node', 'RBAC')

    def mounted(self, path: str) -> Path:
        """Where a file is that a configuration names: below the innermost of `config_mounts`, or else as written."""
        written = Path(path)
        target = max(filter(written.is_relative_to, self.config_mounts), key=len, default=None)
        return written if target is None else self.config_mounts[target] / written.relative_to(target)

    def _check_authorization(self) -> None:
        modes = self.authorization_modes
        has_webhook = self.authorization_webhook_config_file is not None
        if self.authorization_config and (self.authorization_mode or has_webhook):
            raise ValueError('authorization-config excludes authorization-mode and authorization-webhook-config-file')
        if len(set(modes)) < len(modes):
            raise ValueError('authorization-mode names a mode more than once')
        if ('Webhook' in modes) != has_webhook:
            raise ValueError('the authorization-mode Webhook and authorization-webhook-config-file belong together')

    def _check_provider(self) -> None:
        if self.authentication_config and any(name.startswith('oidc_') for name in self.model_fields_set):
            raise ValueError('authentication-config excludes the oidc flags')
        bad = [c for c in self.oidc_required_claim if '=' not in c or c.startswith('=')]
        if bad:
            raise ValueError(f'oidc-required-claim: {", ".join(bad)}: claim=value expected')
        bad = [a for a in self.oidc_signing_algs if a not in OIDC_ALGORITHMS]
        if bad:
            raise ValueError(f'oidc-signing-algs: {", ".join(bad)}: one of {", ".join(OIDC_ALGORITHMS)} expected')
        if self.oidc_issuer_url and not self.oidc_issuer_url.startswith('https://'):
            raise ValueError('oidc-issuer-url must be an https URL')
        if bool(self.oidc_issuer_url) != bool(self.oidc_client_id):
            raise ValueError('oidc-issuer-url and oidc-client-id belong together')

    @relation
    def _relations(self) -> None:
        if (self.kubelet_client_cert is None) != (self.kubelet_client_key is None):
            raise ValueError('kubelet-client-cert and kubelet-client-key belong together')
        if (self.proxy_client_cert_file is None) != (self.proxy_client_key_file is None):
            raise ValueError('proxy-client-cert-file and proxy-client-key-file belong together')
        if self.permit_port_sharing and self.storage.startswith('memory:'):
            raise ValueError('permit-port-sharing needs a storage that the servers share, not memory://')
        self._check_provider()
        self._check_authorization()
        if self.service_account_key_file and self.service_account_signing_key_file is None:
            raise ValueError('service-account-key-file needs service-account-signing-key-file')
        if self.audit_policy_file is not None and self.audit_log_path is None:
            raise ValueError('audit-policy-file needs audit-log-path')
        if self.node_port_min > self.node_port_max:
            raise ValueError('node-port-min must not exceed node-port-max')
