"""kind's configuration file, `kind.x-k8s.io/v1alpha4`. Like kind, it refuses unknown fields."""

from __future__ import annotations

from typing import Annotated, Any, Literal

import yaml
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator
from pydantic.alias_generators import to_camel

from kcore import goyaml
from kctl.local.layout import NODES_MAX, ClusterError

BYTES_MAX = 1 << 20
CONTROL_PLANE = 'control-plane'


class _Loader(yaml.SafeLoader):
    """Leaves scalars as text, for the fields to convert. As in kind, a label `on: 1.10` stays as it is written."""

    def resolve(self, kind: type[yaml.Node], value: Any, implicit: Any) -> str:
        tag: str = super().resolve(kind, value, implicit)  # type: ignore[no-untyped-call]
        return self.DEFAULT_SCALAR_TAG if kind is yaml.ScalarNode and not tag.endswith((':null', ':merge')) else tag


class _Part(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra='forbid', frozen=True, defer_build=True)

    @model_validator(mode='before')
    @classmethod
    def _without_nulls(cls, given: Any) -> Any:
        return {key: value for key, value in given.items() if value is not None} if isinstance(given, dict) else given


class Mount(_Part):
    host_path: str = Field(min_length=1)
    container_path: str
    read_only: bool = False
    selinux_relabel: bool = False
    propagation: Literal['None', 'HostToContainer', 'Bidirectional'] = 'None'


class PortMapping(_Part):
    container_port: int = Field(ge=1, le=65535)
    host_port: int = Field(default=0, ge=-1, le=65535)
    listen_address: str = ''
    protocol: Annotated[Literal['TCP', 'UDP', 'SCTP'], BeforeValidator(lambda v: str(v).upper())] = 'TCP'


class _Patched(_Part):
    kubeadm_config_patches: list[str] = []
    kubeadm_json_patches: list[Any] = Field(default=[], alias='kubeadmConfigPatchesJSON6902')


class Node(_Patched):
    role: Literal['control-plane', 'worker'] = 'control-plane'
    image: str = ''
    labels: dict[str, str] = {}
    extra_mounts: list[Mount] = []
    extra_port_mappings: list[PortMapping] = []


class Networking(_Part):
    ip_family: Literal['ipv4', 'ipv6', 'dual'] = 'ipv4'
    api_server_port: int = Field(default=0, ge=-1, le=65535)
    api_server_address: str = '127.0.0.1'
    pod_subnet: str = ''
    service_subnet: str = ''
    disable_default_cni: bool = Field(default=False, alias='disableDefaultCNI')
    kube_proxy_mode: Literal['iptables', 'ipvs', 'nftables', 'none'] = 'iptables'
    dns_search: list[str] | None = None


class Config(_Patched):
    kind: Literal['Cluster']
    api_version: Literal['kind.x-k8s.io/v1alpha4']
    name: str = ''
    nodes: list[Node] = Field(default=[], max_length=NODES_MAX)
    networking: Networking = Field(default_factory=Networking)
    feature_gates: dict[str, bool] = {}
    runtime_config: dict[str, str] = {}
    containerd_config_patches: list[str] = []
    containerd_json_patches: list[str] = Field(default=[], alias='containerdConfigPatchesJSON6902')


DEFAULT = b'{"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}'


def parse(text: bytes, source: str) -> Config:
    """Read a configuration. Raises ClusterError that names the source and the field."""
    if len(text) > BYTES_MAX:
        raise ClusterError(f'{source} is larger than {BYTES_MAX >> 20} MiB.')
    try:
        document = yaml.load(text, _Loader)  # noqa: S506 — it is a SafeLoader
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, source)}.') from None
    if not isinstance(document, dict):
        raise ClusterError(f'{source} is no configuration of kind; that begins with `kind: Cluster`.')
    try:
        return Config.model_validate(document)
    except ValidationError as e:
        first = e.errors(include_input=False)[0]
        field = ''.join(f'[{part}]' if isinstance(part, int) else f'.{part}' for part in first['loc']).lstrip('.')
        why = {'extra_forbidden': 'kind has no such field', 'model_type': 'Input should be a map'}.get(first['type'])
        raise ClusterError(f'{source}: {field}: {why or first["msg"]}.') from None
