"""`securityContext`: users, groups, capabilities, seccomp, a read-only root."""

import os
from dataclasses import replace

from kcore.meta.objects import Obj, get_path
from knode.node.errors import ContainerConfigError, RunError
from knode.node.linux.userns import UserIdMode, has_all_ids
from knode.pods import impossible, security
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.runtime.driver import Capabilities, ContainerSpec, ImageRoot
from knode.runtime.shim import accounts

ROOTLESS = Note('SecurityNotEnforced', 'privileged gives no privileges on the machine: this node agent is not root')
IMITATED = Note(
    'SecurityNotEnforced',
    'A traced container gets no real privileges: it cannot mount, make namespaces or devices, or change packet rules',
)
LASTING_VOLUMES = frozenset(('persistentVolumeClaim', 'ephemeral', 'hostPath'))


async def privileges(state: PodState, container: Container, spec: ContainerSpec) -> Described:
    context = security.with_groups(security.merged(state.pod, container.spec), state.checkpoint.volume_groups)
    why = impossible.config_error(state.pod, container.spec)
    if why:
        raise ContainerConfigError(why)
    if state.driver.capabilities.simulated:
        return spec, ()
    security.check(context, state.driver.capabilities)
    spec = replace(
        spec,
        no_new_privs=context.get('allowPrivilegeEscalation') is False,
        read_only_root=bool(context.get('readOnlyRootFilesystem')),
        seccomp=not context.get('privileged') and get_path(context, 'seccompProfile.type') == 'RuntimeDefault',
    )
    if spec.root is None:
        spec, notes = _of_program(state, container.spec, context, spec)
    else:
        spec, notes = _of_image(state, container.spec, context, spec, spec.root)
    unknown = security.unknown_capabilities(context)
    if unknown:
        notes = [*notes, Note('UnknownCapability', unknown)]
    return spec, notes


def _of_program(state: PodState, c: Obj, context: Obj, spec: ContainerSpec) -> Described:
    if state.pod['spec'].get('hostUsers') is False:
        raise RunError('hostUsers false: a program of the machine has no user namespace; use a container image')
    can = state.driver.capabilities
    uid, gid, groups = security.user(state.pod, c, context, can)
    spec = replace(
        spec,
        uid=uid,
        gid=gid,
        groups=groups,
        capabilities=security.bounding(context, can),
        # Outside a sandbox it may lack SYS_ADMIN, without which only such a process can install a filter.
        no_new_privs=spec.no_new_privs or (spec.seccomp and not can.has_mounts),
        facts=replace(spec.facts, user=security.identity(uid, gid, groups)),
    )
    return spec, [Note('SecurityNotEnforced', text) for text in security.announcements(context, can)]


def _of_image(state: PodState, c: Obj, context: Obj, spec: ContainerSpec, root: ImageRoot) -> Described:
    """Apply the securityContext to a container with an image.

    The shim is root in the node's user namespace, even under an ordinary user.
    """
    can = replace(state.driver.capabilities, change_user=True)
    _check_owners(state.pod, can)
    own_users = state.pod['spec'].get('hostUsers') is False
    if own_users and state.confined and not has_all_ids():
        context = security.without_relaxations(context, state.checkpoint.level)
    privileged = bool(context.get('privileged'))
    groups = security.groups(context)
    if can.ids is UserIdMode.RANGE and 'fsGroup' in context:
        groups.append(0)  # the agent cannot give volumes another group than its own
    root = replace(
        root,
        user=security.image_user(state.pod, c, context, root.user),
        merge_groups=context.get('supplementalGroupsPolicy') != 'Strict',
    )
    _check_user_name(root)
    spec = replace(
        spec,
        root=root,
        groups=groups,
        capabilities=security.bounding(context, can),
        privileged=privileged,
        own_users=own_users,
        unmasked=own_users and context.get('procMount') == 'Unmasked',
    )
    notes = [Note('SecurityNotEnforced', t) for t in security.announcements(context, can)]
    if privileged and can.ids in {UserIdMode.SINGLE, UserIdMode.RANGE}:
        notes.append(ROOTLESS)
    if can.is_traced and security.needs_kernel(context):
        notes.append(IMITATED)
    return spec, notes


def _check_user_name(root: ImageRoot) -> None:
    """Raise RunError if the image names a user that it lacks. containerd finds that before it creates a container."""
    name = root.user.partition(':')[0]
    if not name or name.isdecimal():
        return
    passwd = ''
    for layer in root.layers:
        passwd = f'{layer}/etc/passwd'
        if os.path.islink(f'{layer}/etc') or os.path.islink(passwd):
            return  # only the shim can follow a link without leaving the image
        if any(os.path.exists(path) and not os.access(path, os.R_OK) for path in (layer, f'{layer}/etc', passwd)):
            return  # it belongs to a user of the container
        if os.path.exists(passwd):
            break
    try:
        accounts.resolve(name, locate=lambda path: passwd if path == '/etc/passwd' else '')
    except LookupError as e:
        raise RunError(f'failed to create container: {e}') from e


def _check_owners(pod: Obj, can: Capabilities) -> None:
    """Keep a container with one id away from data that were written with a range. Raises RunError."""
    lasting = any(LASTING_VOLUMES & volume.keys() for volume in pod['spec'].get('volumes') or ())
    if lasting and can.is_traced and can.kept_ids is UserIdMode.RANGE:
        raise RunError(
            'the volumes of this node were written with a range of user ids, which traced containers lack: get '
            'namespaces back (see `kctl cluster status`), or run `kctl cluster restart --user-ids single`'
        )
    if lasting and can.ids is UserIdMode.SINGLE and can.kept_ids is UserIdMode.RANGE:
        raise RunError(
            'the volumes of this node were written with a range of user ids, which it has lost: install uidmap again, '
            'or give up the files of other users than root with `kctl cluster restart --user-ids single`'
        )
