"""Upstream's conformance tests of the node: security contexts and sysctls."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

from pathlib import Path

import pytest

from kclient.errors import Invalid
from kcore.meta.objects import Obj
from tests.support.conformance.pods import World
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance


@conformance(
    '[sig-node] Security Context When creating a pod with readOnlyRootFilesystem should run the container with writable rootfs when readOnlyRootFilesystem=false [NodeConformance] [Conformance]'
)
@together
async def test_the_root_file_system_is_writable_by_default(world: World) -> None:
    script = 'touch here && echo written'
    security = {'securityContext': {'readOnlyRootFilesystem': False}}
    assert await world.output('p', 'sh', '-c', script, container=security) == 'written\n'


@conformance(
    '[sig-node] Kubelet when scheduling a read only busybox container should not write to root filesystem [LinuxOnly] [NodeConformance] [Conformance]'
)
@pytest.mark.needs('userns')
@together
async def test_a_read_only_root_file_system_is_read_only(world: World) -> None:
    security = {'securityContext': {'readOnlyRootFilesystem': True}}
    script = 'echo hello > /kubeling-probe-file; echo checked'
    text = await world.output('p', 'sh', '-c', script, container=security)
    assert 'Read-only file system' in text or 'read-only file system' in text.lower()


@conformance(
    '[sig-node] Sysctls [LinuxOnly] [NodeConformance] should reject invalid sysctls [MinimumKubeletVersion:1.21] [Conformance]'
)
@together
async def test_sysctls_with_invalid_names_are_refused(world: World) -> None:
    sysctls = [
        {'name': 'net.open-', 'value': 'on'},
        {'name': 'kernel.msgmax', 'value': '1'},
        {'name': 'vm..gap', 'value': '3'},
    ]
    with pytest.raises(Invalid, match=r'Invalid value: "net\.open-"(?s:.)*Invalid value: "vm\.\.gap"') as refused:
        await world.create('p', 'true', securityContext={'sysctls': sysctls})
    assert 'kernel.msgmax' not in str(refused.value)


USERS = '[sig-node] Security Context '


@pytest.mark.parametrize(
    ('pod', 'container', 'expected'),
    [
        pytest.param(
            {},
            {'runAsUser': 65534},
            '65534 ',
            marks=conformance(
                USERS
                + 'When creating a container with runAsUser should run the container with uid 65534 [LinuxOnly] [NodeConformance] [Conformance]'
            ),
        ),
        pytest.param(
            {'runAsUser': 4100, 'runAsGroup': 4200},
            {},
            '4100 4200',
            marks=conformance(
                USERS
                + 'should support pod.Spec.SecurityContext.RunAsUser And pod.Spec.SecurityContext.RunAsGroup [LinuxOnly] [Conformance]'
            ),
        ),
        pytest.param(
            {'runAsUser': 1},
            {'runAsUser': 4100, 'runAsGroup': 4200},
            '4100 4200',
            marks=conformance(
                USERS
                + 'should support container.SecurityContext.RunAsUser And container.SecurityContext.RunAsGroup [LinuxOnly] [Conformance]'
            ),
        ),
    ],
)
@pytest.mark.needs('root')
@together
async def test_a_container_runs_as_the_user_it_names(world: World, pod: Obj, container: Obj, expected: str) -> None:
    spec = {'securityContext': pod, 'container': {'securityContext': container}}
    text = await world.output('p', 'sh', '-c', 'echo $(id -u) $(id -g)', **spec)
    assert text.startswith(expected)


@pytest.mark.conformance('Sysctls should support sysctls')
@pytest.mark.needs('userns')
@together
async def test_safe_sysctls_are_set_for_the_pod_alone(world: World) -> None:
    wanted = {'kernel.shm_rmid_forced': '1', 'net.ipv4.tcp_fin_timeout': '17'}
    files = [f'/proc/sys/{name.replace(".", "/")}' for name in wanted]
    before = [Path(file).read_text() for file in files]
    sysctls = [{'name': name, 'value': value} for name, value in wanted.items()]
    assert await world.output('p', 'cat', *files, securityContext={'sysctls': sysctls}) == '1\n17\n'
    assert [Path(file).read_text() for file in files] == before
