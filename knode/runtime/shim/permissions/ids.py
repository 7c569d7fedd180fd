"""The calls that change a checked thread's ids or capabilities.

The tracing sandbox's handlers keep the thread's `User`. The kernel's ids never change, but its capabilities follow, so
that the kernel itself refuses low ports, raw sockets and all else that needs one.
Source: capabilities(7), seccomp(2).
"""

import struct

from kcore.tracing.answers import PROCEED, RESTART_CALL, InjectedCall, Steps
from knode.node.linux import host
from knode.runtime.shim.permissions.threads import CheckedThread, read_status
from knode.runtime.tracer.files import handing
from knode.runtime.tracer.processes import ids, programs
from knode.runtime.tracer.threads import Handler
from knode.runtime.tracer.user import CAPABILITIES_V3, User

_PR_GET_SECUREBITS = 27
OPTIONS = sorted(ids.OPTIONS.keys() - {programs.PR_GET_AUXV})
"""The options of prctl that stop."""
_SECCOMP_SET_MODE_FILTER = 1
_SECCOMP_SPEC_ALLOW = 4
_PROGRAM = struct.Struct('H6xQ')
"""struct sock_fprog: the number of instructions, and their address."""
_SETS = struct.Struct('8I')
"""The two arguments of capset: its header, and then the lower and the upper halves of the three sets."""
_HEADER_BYTES = 8


def with_kernel_capabilities(user: User, status: dict[str, str]) -> User:
    """A user with the capabilities in a thread's file `status`."""
    names = {'effective': 'Eff', 'permitted': 'Prm', 'inheritable': 'Inh', 'bounding': 'Bnd', 'ambient': 'Amb'}
    sets = {field: int(status[f'Cap{name}'], 16) for field, name in names.items()}
    return user._replace(**sets, no_new_privileges=status['NoNewPrivs'] == '1')  # type: ignore[arg-type]


def switch(t: CheckedThread, handler: Handler, whole_filter: bytes) -> Steps:
    """Serve a call that changes ids. From then on, all calls of the thread and of its descendants are checked."""
    if t.is_filtered:
        yield InjectedCall('getpid')  # a recalled thread has yet to pass its filters, which a skipped call would not
    else:
        yield from _add_filter(t, whole_filter)
    return (yield from change(t, handler))


def change(t: CheckedThread, handler: Handler) -> Steps:
    """Serve a call that may change capabilities."""
    before = t.user
    result = handler(t)
    if not isinstance(result, int):
        return (yield PROCEED)
    if (t.user.effective, t.user.permitted) != (before.effective, before.permitted):
        yield from limit(t, t.user.effective, t.user.permitted)
    return result


def prctl(t: CheckedThread) -> Steps:
    if t.has_kernel_ids and t.integer(0) != host.PR_SET_DUMPABLE:  # see `stay_dumpable`
        return (yield PROCEED)
    result = yield from change(t, ids.prctl)
    if result == 0 and t.integer(0) in {host.PR_SET_NO_NEW_PRIVS, host.PR_CAPBSET_DROP}:
        yield PROCEED  # the kernel has to know these, but refuses the second to a set-uid program
    return result


def limit(t: CheckedThread, effective: int, permitted: int) -> Steps:
    """Give a thread these capabilities in the kernel, as far as it still has them. Raises OSError."""
    real = with_kernel_capabilities(t.user, read_status(t.tid))
    permitted &= real.permitted
    effective &= permitted
    if (effective, permitted) == (real.effective, real.permitted):
        return 0
    yield InjectedCall('prctl', host.PR_SET_NO_NEW_PRIVS, 1)  # or else the kernel's root gets all back at an exec
    halves = (part >> shift & 0xFFFFFFFF for shift in (0, 32) for part in (effective, permitted, real.inheritable))
    sets = _SETS.pack(CAPABILITIES_V3, 0, *halves)
    return (yield from t.call_with(len(sets), lambda at: (sets, InjectedCall('capset', at, at + _HEADER_BYTES))))


def _add_filter(t: CheckedThread, instructions: bytes) -> Steps:
    """Take over the capabilities of a thread that has been root so far, and let it install a filter."""

    def prepare(address: int) -> tuple[bytes, InjectedCall]:
        program = _PROGRAM.pack(len(instructions) // 8, address + _PROGRAM.size) + instructions
        return program, InjectedCall('seccomp', _SECCOMP_SET_MODE_FILTER, _SECCOMP_SPEC_ALLOW, address)

    secure_bits = yield from handing.call('prctl', _PR_GET_SECUREBITS)
    t.user = with_kernel_capabilities(t.user, read_status(t.tid))._replace(secure_bits=secure_bits)
    yield InjectedCall('prctl', host.PR_SET_NO_NEW_PRIVS, 1)
    yield from t.call_with(_PROGRAM.size + len(instructions), prepare)
    t.is_filtered = True
    return 0


def stay_dumpable() -> Steps:
    """Steps for a program that has got capabilities from its file.

    If a process is not dumpable and its user namespace has no root, only the machine's root can open its memory.
    """
    yield InjectedCall('prctl', host.PR_SET_DUMPABLE, 1)
    return RESTART_CALL


def change_namespace(t: CheckedThread) -> Steps:
    """Serve unshare and setns."""
    result = yield PROCEED
    t.read_user_namespace()
    return result
