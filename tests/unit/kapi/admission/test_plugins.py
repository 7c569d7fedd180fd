"""The messages of Pod Security, and the flags that choose admission plugins."""

import re
from types import SimpleNamespace
from typing import Any

import pytest

from kapi.admission.podsecurity.checks import Level, violations
from kapi.admission.switches import PluginSwitches
from kcore.bad_setting import BadSetting
from kcore.features.gates import DEFAULT
from tests.support.kapi.admission.pods import GOOD


def containers(*contexts: dict[str, Any]) -> list[dict[str, Any]]:
    return [{'name': name, 'securityContext': {**GOOD, **own}} for name, own in zip('abc', contexts, strict=False)]


PROBE = {'httpGet': {'host': 'h', 'port': 80}}


@pytest.mark.parametrize(('level', 'minor', 'spec', 'text'), [
    ('restricted', 40, {'securityContext': {'runAsNonRoot': False}, 'containers': containers({}, {})},
     'runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)'),
    ('restricted', 40, {'securityContext': {'runAsNonRoot': False}, 'containers': containers({'runAsNonRoot': False})},
     'runAsNonRoot != true (pod and container "a" must not set securityContext.runAsNonRoot=false)'),
    ('restricted', 40, {'hostUsers': False, 'containers': containers({'runAsNonRoot': False, 'runAsUser': 0})}, ''),
    ('restricted', 34, {'hostUsers': False, 'containers': containers({'runAsUser': 0})},
     'runAsUser=0 (container "a" must not set runAsUser=0)'),
    ('restricted', 40, {'securityContext': {'seccompProfile': {'type': 'Unconfined'}}, 'containers': containers({})},
     'seccompProfile (pod must not set securityContext.seccompProfile.type to "Unconfined")'),
    ('baseline', 40, {'securityContext': {'seLinuxOptions': {'type': 'x', 'role': 'r'}}, 'containers': containers(
        {'seLinuxOptions': {'type': 'y', 'user': 'u'}}, {}, {'seLinuxOptions': {'role': 'r'}})},
     'seLinuxOptions (pod and containers "a", "c" set forbidden securityContext.seLinuxOptions: types "x", "y"; '
     'user may not be set; role may not be set)'),
    ('baseline', 40, {'securityContext': {'appArmorProfile': {'type': 'Unconfined'}}, 'containers': containers(
        {'appArmorProfile': {'type': 'Unconfined'}})},
     'forbidden AppArmor profile (pod and container "a" must not set AppArmor profile type to "Unconfined")'),
    ('baseline', 40, {'containers': [{'name': 'b', 'livenessProbe': PROBE}, {'name': 'a', 'lifecycle': {
        'preStop': {'tcpSocket': {'host': 'g'}}}}]},
     'probe or lifecycle host (containers "a", "b" use probe or lifecycle hosts "g", "h")'),
    ('baseline', 33, {'containers': [{'name': 'b', 'livenessProbe': PROBE}]}, ''),
    ('baseline', 40, {'hostUsers': False, 'containers': containers({'procMount': 'Unmasked'})}, ''),
    ('baseline', 34, {'hostUsers': False, 'containers': containers({'procMount': 'Unmasked'})},
     'procMount (container "a" must not set securityContext.procMount to "Unmasked")'),
    ('restricted', 40, {'hostUsers': False, 'containers': containers({'procMount': 'Unmasked'})},
     'procMount (container "a" must not set securityContext.procMount to "Unmasked")'),
    ('restricted', 40, {'containers': containers({}), 'volumes': [{'name': 'i', 'image': {}}, {'name': 'n', 'nfs': {}},
                                                                  {'name': 'h', 'hostPath': {}}]},
     'restricted volume types (volumes "h", "n" use restricted volume types "hostPath", "nfs")'),
    ('baseline', 18, {'containers': containers({'seccompProfile': {'type': 'Unconfined'}})},
     'seccompProfile (forbidden annotation container.seccomp.security.alpha.kubernetes.io/a="unconfined")'),
])  # fmt: skip
def test_a_pod_security_violation_names_the_rule_and_the_container(
    level: Level, minor: int, spec: dict[str, Any], text: str
) -> None:
    meta = {'annotations': {'container.seccomp.security.alpha.kubernetes.io/a': 'unconfined'}}
    assert ', '.join(map(str, violations(level, (1, minor), meta, spec))) == text


@pytest.mark.parametrize(
    ('switches', 'why'),
    [
        (
            PluginSwitches(on=('Nonsense',)),
            '--enable-admission-plugins: Nonsense is unknown; there are DefaultIngressClass, ',
        ),
        (PluginSwitches(off=('RbacEscalation',)), '--disable-admission-plugins: RbacEscalation is unknown'),
        (PluginSwitches(on=('Priority',), off=('Priority',)), 'both name Priority'),
    ],
)
def test_unknown_or_contradictory_plugin_flags_are_refused(switches: PluginSwitches, why: str) -> None:
    plugins: Any = [SimpleNamespace(name=n) for n in ('Priority', 'DefaultIngressClass', 'RbacEscalation')]
    with pytest.raises(BadSetting, match=re.escape(why)):
        switches.chosen(plugins, DEFAULT)
