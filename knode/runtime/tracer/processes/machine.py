"""The calls that concern the whole machine: its name, and what only a real root may do."""

import ctypes
import errno

from kcore.tracing import system
from kcore.tracing.answers import PROCEED, Answer
from kcore.tracing.system import UTS_FIELD_BYTES
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_AUDIT_WRITE

NETLINK_AUDIT = 9


def refuse(t: PodThread) -> Answer:
    """Fail as for a user without the capability, and let the pod get an event."""
    t.container.report(t.call)
    return -errno.EPERM


def audit_socket(t: PodThread) -> Answer:
    """Show a kernel without an audit log to a thread that believes it may write there.

    The real kernel would refuse its records, and sshd then drops each login that has a terminal.
    """
    return -errno.EPROTONOSUPPORT if t.user.effective & CAP_AUDIT_WRITE else PROCEED


def uname(t: PodThread) -> Answer:
    if not t.container.hostname:
        return PROCEED
    names = ctypes.create_string_buffer(6 * UTS_FIELD_BYTES)
    system.call('uname', names)
    name = t.container.hostname[: UTS_FIELD_BYTES - 1].ljust(UTS_FIELD_BYTES, b'\0')
    t.write(t.arguments[0], names.raw[:UTS_FIELD_BYTES] + name + names.raw[2 * UTS_FIELD_BYTES :])
    return 0
