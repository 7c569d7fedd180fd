"""What a pod's manifest alone makes impossible on Kubernetes, although the API server accepts it. Pure.

Both sandboxes and both kinds of simulated node ask here, each at the stage at which Kubernetes fails. A function
returns the message of the failure, or an empty string. It names only what fails with every image: where the result
depends on the image's files or on the node, the sandbox finds out, and a simulated container starts.
Source: pkg/kubelet, containerd internal/cri, runc libcontainer.
"""

from collections.abc import Collection, Mapping

from kcore.meta.objects import Obj
from knode.node.errors import ContainerConfigError
from knode.pods import security
from knode.pods.isolation import sysctls
from knode.pods.ports import port_number
from knode.pods.resources import limit, memory_limit
from knode.pods.volumes import etc
from knode.pods.volumes.mountable import mount_error

HOSTNAME_BYTES_MAX = 64
"""The kernel's limit on the length of a host name."""
RUNTIME_BYTES = 1 << 20
"""The highest memory limit that is surely too low for runc itself. It was seen to use 3 MB before the command."""
TOKEN_VOLUME_BYTES = 2 * 4096
"""The highest memory limit that is too low for the three files of a pod's token volume, which take a page each."""
SOME_USER = '65532'
"""Stands for the user of an unknown image, which need not be root."""


def volume_error(spec: Obj) -> str:
    """Why the pod stays in ContainerCreating with the event FailedMount.

    A volume in memory is as large as the pod's memory limit, and `128m` means less than a byte.
    """
    size = memory_limit(spec)
    if not 0 < size <= TOKEN_VOLUME_BYTES:
        return ''
    for volume in spec.get('volumes') or ():
        if volume['name'].startswith('kube-api-access-'):
            why = f"no space left on device (the pod's memory limit is {size} B)"
            return f'MountVolume.SetUp failed for volume "{volume["name"]}" : {why}'
    return ''


def sandbox_error(pod: Obj, domain: str) -> str:
    """Why the pod stays in ContainerCreating with the event FailedCreatePodSandBox. domain: the cluster's."""
    hostname = etc.hostname(pod, domain=domain)
    if len(hostname) > HOSTNAME_BYTES_MAX:
        return (
            f'failed to construct FQDN from pod hostname and cluster domain, FQDN {hostname} is too long '
            f'({HOSTNAME_BYTES_MAX} characters is the max, {len(hostname)} characters requested)'
        )
    context = pod['spec'].get('securityContext') or {}
    if 'runAsGroup' in context and 'runAsUser' not in context:
        return f'failed to generate user string: user group "{context["runAsGroup"]}" is specified without user'
    for name, value in sysctls(pod).items():
        if value[:1].isalpha():  # all sysctls that a node admits take numbers
            return f'write /proc/sys/{name.replace(".", "/")}: invalid argument'
    return ''


def config_error(pod: Obj, c: Obj) -> str:
    """Why the container waits with the reason CreateContainerConfigError."""
    try:
        security.image_user(pod, c, security.merged(pod, c), of_image=SOME_USER)
    except ContainerConfigError as e:
        return str(e)
    return ''


def start_error(spec: Obj, c: Obj, env: Mapping[str, str], files: Mapping[str, Collection[str]]) -> str:
    """Why each attempt of the container ends with the reason StartError.

    env:    the container's variables, as far as the node has read them.
    files:  the paths of the files in each volume of API objects that the node has read, by the volume's name.
    """
    why = _process_error(spec, c, env) or mount_error(spec, c, files)
    return f'unable to start container process: {why}' if why else ''


def _process_error(spec: Obj, c: Obj, env: Mapping[str, str]) -> str:
    if not (c.get('workingDir') or '/').startswith('/'):
        return 'Cwd must be an absolute path'
    memory_bytes = limit(c, 'memory') or limit(spec, 'memory')
    if 0 < memory_bytes <= RUNTIME_BYTES:
        return f'unable to set memory limit to {memory_bytes} (memory limit too low?)'
    for name, value in env.items():
        if '\0' in value:  # the value may be a secret, so it is not shown
            return f'invalid environment variable "{name}": contains nul byte (\\x00)'
    if c.get('command') and not c['command'][0]:
        return 'exec: "": executable file not found in $PATH'
    return ''


def probe_error(c: Obj, key: str) -> str:
    """Why the container's probe in the field `key` can never be run, so that it neither passes nor fails."""
    probe = c.get(key) or {}
    return _port_error(c, probe.get('httpGet') or probe.get('tcpSocket'))


def hook_error(c: Obj, which: str) -> str:
    """Why the container's `postStart` or `preStop` hook always fails."""
    hook = (c.get('lifecycle') or {}).get(which) or {}
    if 'tcpSocket' in hook:  # the API has the field, but no kubelet runs it
        return 'invalid handler: a hook cannot use tcpSocket'
    return _port_error(c, hook.get('httpGet'))


def _port_error(c: Obj, action: Obj | None) -> str:
    if action is None:
        return ''
    try:
        port_number(c, action['port'])
    except ValueError as e:
        return str(e)
    return ''
