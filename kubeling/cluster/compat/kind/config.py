"""kind's configuration file, `kind.x-k8s.io/v1alpha4`. Like kind, it refuses unknown fields."""

from functools import partial
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator
from pydantic.alias_generators import to_camel

from kcore import goyaml
from kcore.mistakes import UNKNOWN_FIELD, Mistake, mistakes
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import NODES_MAX

BYTES_MAX = goyaml.SETTINGS_BYTES_MAX
CONTROL_PLANE = 'control-plane'
_Text = Annotated[str, BeforeValidator(lambda given: '' if given is None else given)]
_Switch = Annotated[bool, BeforeValidator(lambda given: given or False)]


def _as_number(given: object) -> object:
    """Read a number as Go's YAML does, which also takes `0x50` and `8e3`."""
    number = goyaml.number(given) if isinstance(given, str) else None
    return given if number is None else number


_Number = Annotated[int, BeforeValidator(_as_number)]


class _Part(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra='forbid', frozen=True, defer_build=True)

    @model_validator(mode='before')
    @classmethod
    def _without_empty_values(cls, given: Any) -> Any:
        """Drop the empty values, which mean the default in kind."""
        if not isinstance(given, dict):
            return given
        kept = {key: value for key, value in given.items() if value not in (None, '')}
        lists = {key: value for key, value in kept.items() if isinstance(value, list)}
        return kept | {key: [item for item in items if item is not None] for key, items in lists.items()}


class Mount(_Part):
    host_path: str = Field(min_length=1)
    container_path: str
    read_only: bool = False
    selinux_relabel: bool = False
    propagation: Literal['None', 'HostToContainer', 'Bidirectional'] = 'None'


class PortMapping(_Part):
    container_port: _Number = Field(ge=1, le=65535)
    host_port: _Number = Field(default=0, ge=-1, le=65535)
    listen_address: str = ''
    protocol: Annotated[Literal['TCP', 'UDP', 'SCTP'], BeforeValidator(lambda v: str(v).upper())] = 'TCP'


class JsonPatch(_Part):
    group: str = ''
    version: str = ''
    kind: str = ''
    patch: str = ''


class Patched(_Part):
    kubeadm_config_patches: list[str] = []
    kubeadm_json_patches: list[JsonPatch] = Field(default=[], alias='kubeadmConfigPatchesJSON6902')


class Node(Patched):
    role: Literal['control-plane', 'worker'] = 'control-plane'
    image: str = ''
    labels: dict[str, _Text] = {}
    extra_mounts: list[Mount] = []
    extra_port_mappings: list[PortMapping] = []


class Networking(_Part):
    ip_family: Literal['ipv4', 'ipv6', 'dual'] = 'ipv4'
    api_server_port: _Number = Field(default=0, ge=-1, le=65535)
    api_server_address: str = '127.0.0.1'
    pod_subnet: str = ''
    service_subnet: str = ''
    disable_default_cni: bool = Field(default=False, alias='disableDefaultCNI')
    kube_proxy_mode: Literal['iptables', 'ipvs', 'nftables', 'none'] = 'iptables'
    dns_search: list[str] | None = None


class Config(Patched):
    kind: Literal['Cluster']
    api_version: Literal['kind.x-k8s.io/v1alpha4']
    name: str = ''
    nodes: list[Node] = Field(default=[], max_length=NODES_MAX)
    networking: Networking = Field(default_factory=Networking)
    feature_gates: dict[str, _Switch] = {}
    runtime_config: dict[str, _Text] = {}
    containerd_config_patches: list[str] = []
    containerd_json_patches: list[str] = Field(default=[], alias='containerdConfigPatchesJSON6902')


DEFAULT = b'{"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}'


def parse(text: bytes, source: str, warn: Warn) -> Config:
    """Read a configuration. Raises ClusterError that names the source and the field."""
    more = partial(warn, f'{source}: all but the first document is ignored, as in kind')
    try:  # as in kind, a label `on: 1.10` stays as it is written
        document = goyaml.load_settings(text, as_text=True, on_second_document=more)
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, source)}.') from None
    if not isinstance(document, dict):
        raise ClusterError(f'{source} is no configuration of kind; that begins with `kind: Cluster`.')
    try:
        return Config.model_validate(document)
    except ValidationError as e:
        path, problem = mistakes(e)[0]
        mistake = Mistake(path, 'kind has no such field' if problem == UNKNOWN_FIELD else problem)
        raise ClusterError(f'{source}: {mistake}.') from None
