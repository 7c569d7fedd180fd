"""Rules for security contexts, host namespaces and `spec.os`. Source: pkg/apis/core/validation/validation.go."""

import re

from kapi.kinds import formats
from kapi.kinds.field import INT32_MAX, Field, unique
from kapi.kinds.podspec.defaults import CONTAINER_LISTS, containers_of
from kcore.features import ungated
from kcore.meta import names

_SYSCTL = re.compile(r'([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?')
_SYSCTL_CHARS_MAX = 253
_NAMESPACED_SYSCTLS = {
    'hostNetwork': re.compile(r'net[./].*'),
    'hostIPC': re.compile(r'kernel[./](sem|shm(all|max|mni|_rmid_forced)?|msg(max|mnb|mni)?)|fs[./]mqueue[./].*'),
}
"""The sysctls that belong to each host namespace. Source: component-helpers node/util/sysctl/namespace.go."""
_LINUX_ONLY = (
    'allowPrivilegeEscalation', 'appArmorProfile', 'capabilities', 'fsGroup', 'fsGroupChangePolicy', 'privileged',
    'procMount', 'readOnlyRootFilesystem', 'runAsGroup', 'runAsUser', 'seLinuxChangePolicy', 'seLinuxOptions',
    'seccompProfile', 'supplementalGroups', 'supplementalGroupsPolicy', 'sysctls',
)  # fmt: skip
_WINDOWS_LABEL = '[a-zA-Z0-9]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?'
_WINDOWS_DOMAIN = re.compile(rf'[^\\/:*?"<>|.][^\\/:*?"<>|]{{0,14}}|{_WINDOWS_LABEL}(\.{_WINDOWS_LABEL})*')
_NOT_IN_WINDOWS_USER = '"/\\:;|=,+*?<>@[]'


def pod_spec_of(container: Field) -> Field:
    return container.parent.parent


def check_container_security(context: Field) -> None:
    _shared(context)
    for mount in context.present('procMount'):
        mount.one_of('Default', 'Unmasked')
        if mount.value == 'Unmasked' and pod_spec_of(context.parent).get('hostUsers') is not False:
            mount.invalid('`hostUsers` must be false to use `Unmasked`')
    if context.get('allowPrivilegeEscalation') is False:
        if context.get('privileged'):
            context.invalid('cannot set `allowPrivilegeEscalation` to false and `privileged` to true')
        if _adds_sys_admin(context) and not _may_keep_sys_admin(pod_spec_of(context.parent)):
            context.invalid('cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN')


def _adds_sys_admin(context: Field) -> bool:
    return 'CAP_SYS_ADMIN' in context['capabilities']['add']


def _may_keep_sys_admin(spec: Field) -> bool:
    """Whether the stored spec has a container that adds CAP_SYS_ADMIN without asking for escalation."""
    if not spec.gates.is_enabled(ungated.UPDATES_KEEP_SYS_ADMIN):
        return False
    contexts = (container['securityContext'] for container in spec.stored.each(*CONTAINER_LISTS))
    return any(_adds_sys_admin(context) and not context['allowPrivilegeEscalation'] for context in contexts)


def check_pod_security(spec: Field) -> None:
    if spec.get('securityContext'):
        context = spec['securityContext']
        _shared(context)
        _sysctls(context['sysctls'], spec)
        context['fsGroupChangePolicy'].one_of('Always', 'OnRootMismatch')
        context['supplementalGroupsPolicy'].one_of('Merge', 'Strict')
        policy = context.present('seLinuxChangePolicy')
        if policy:
            policy[0].one_of(*(('MountOption',) if spec.gates.is_enabled('SELinuxMount') else ()), 'Recursive')
    if spec.get('shareProcessNamespace') and spec.get('hostPID'):
        shared = spec['securityContext']['shareProcessNamespace'].holding(True)
        shared.invalid('ShareProcessNamespace and HostPID cannot both be enabled')
    if spec.get('hostUsers') is False:
        for field in spec.filled('hostNetwork', 'hostPID', 'hostIPC'):
            field.named(field.key.replace('hostPID', 'HostPID').replace('hostIPC', 'HostIPC')).forbidden(
                'when `pod.Spec.HostUsers` is false'
            )
    for holder in (spec.value, *containers_of(spec.value)):
        if 'windowsOptions' in holder.get('securityContext', ()):
            _host_process(spec)
            break


def _shared(context: Field) -> None:
    for number in (*context.present('runAsUser', 'runAsGroup', 'fsGroup'), *context.each('supplementalGroups')):
        number.between(0, INT32_MAX)
    for profile in context.present('seccompProfile', 'appArmorProfile'):
        _profile(profile)
    for options in context.present('windowsOptions'):
        options['gmsaCredentialSpecName'].if_set()
        credentials = options['gmsaCredentialSpec']
        user = options['runAsUserName']
        if len(credentials) > 64 * 1024:
            credentials.invalid('gmsaCredentialSpec size must be under 64 KiB')
        if credentials.given and not credentials:
            credentials.invalid('gmsaCredentialSpec cannot be an empty string')
        user.if_set(_windows_user)


def _windows_user(text: str) -> names.Complaints:
    domain, backslash, user = text.rpartition('\\')
    if not text:
        return ('runAsUserName cannot be an empty string',)
    if min(text) < ' ' or '\x7f' in text:
        return ('runAsUserName cannot contain control characters',)
    if '\\' in domain:
        return ('runAsUserName cannot contain more than one backslash',)
    rules = {
        'Domain length must be under 256 characters': len(domain) >= 256,
        "Domain doesn't match the NetBios nor the DNS format": backslash
        and not _WINDOWS_DOMAIN.fullmatch(domain[:256]),
        'User cannot be empty': not user,
        'User length must not be longer than 104 characters': len(user) > 104,
        'User cannot contain only periods or spaces': user and not user.strip('. '),
        f'User cannot contain the following characters: {_NOT_IN_WINDOWS_USER}': set(user) & set(_NOT_IN_WINDOWS_USER),
    }
    return tuple(f"runAsUserName's {rule}" for rule, broken in rules.items() if broken)


def _profile(profile: Field) -> None:
    what = 'seccomp' if profile.key == 'seccompProfile' else 'AppArmor'
    kind = profile['type']
    name = profile['localhostProfile']
    if kind.require(f'type is required when {profile.key} is set'):
        kind.one_of('Localhost', 'RuntimeDefault', 'Unconfined')
    if kind.value != 'Localhost':
        if name.given and (what == 'seccomp' or kind.value in {'RuntimeDefault', 'Unconfined'}):
            name.invalid(f'can only be set when {what} type is Localhost')
    elif what == 'seccomp' and name.given:
        name.matches(formats.relative_path)
    elif name.require(f'must be set when {what} type is Localhost'):
        name.max_bytes(4095)
        if name.text != name.text.strip():
            name.invalid('must not be padded with whitespace')


def _is_sysctl(name: str) -> bool:
    return len(name) <= _SYSCTL_CHARS_MAX and bool(_SYSCTL.fullmatch(name))


def _sysctls(sysctls: Field, spec: Field) -> None:
    unique([sysctl for sysctl in sysctls if _is_sysctl(sysctl['name'].text)], 'name')
    for sysctl in sysctls:
        name = sysctl['name']
        if name.require() and not _is_sysctl(name.text):
            name.invalid(f'must have at most {_SYSCTL_CHARS_MAX} characters and match regex ^{_SYSCTL.pattern}$')
        for shared in spec.filled(*_NAMESPACED_SYSCTLS):
            if _NAMESPACED_SYSCTLS[shared.key].fullmatch(name.text):
                name.invalid(f"may not be specified when '{shared.key}' is true")


def _host_process(spec: Field) -> None:
    pod, *own = (
        holder['securityContext']['windowsOptions']['hostProcess'] for holder in (spec, *spec.each(*CONTAINER_LISTS))
    )
    for flag in own:
        if pod.given and flag.given and pod.value != flag.value:
            flag.invalid(f'pod hostProcess value must be identical if both are specified, was {str(pod.value).lower()}')
    effective = [flag if flag.given else pod for flag in own]
    if any(effective) and not all(effective):
        spec.holding('').invalid(
            'If pod contains any hostProcess containers then all containers must be HostProcess containers'
        )
    if any(effective) and not spec['hostNetwork']:
        spec['hostNetwork'].holding(False).invalid(
            'hostNetwork must be true if pod contains any hostProcess containers'
        )


def check_os(system: Field) -> None:
    spec = system.parent
    if system['name'].require('cannot be empty'):
        system.holding(system.get('name')).one_of('linux', 'windows')
    contexts = [holder['securityContext'] for holder in (spec, *spec.each(*CONTAINER_LISTS))]
    if system.get('name') == 'linux':
        for context in contexts:
            context['windowsOptions'].forbid('windows options cannot be set for a linux pod')
    elif system.get('name') == 'windows':
        fields = [field for context in contexts for field in context.present(*_LINUX_ONLY)]
        for field in (*fields, *spec.present('hostUsers', 'shareProcessNamespace'), *spec.filled('hostPID', 'hostIPC')):
            field.forbidden('cannot be set for a windows pod')
