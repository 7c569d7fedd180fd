"""The files `stat` and `status` of a process in /proc, with the ids and the state that a container is to see.

Source: proc_pid_stat(5), proc_pid_status(5).
"""

from knode.runtime.tracer.threads import Container, PodThread

PAUSE = b'pause'
"""The name under which the shim is process 1 of a pod whose containers share their processes."""
# Places among the fields of `stat` that follow the name.
_STATE = 0
_PARENT = 1
_GROUP = 2
_SESSION = 3
_FOREGROUND_GROUP = 5
_PID_FIELDS = (b'Tgid', b'Pid', b'NStgid', b'NSpid', b'NSpgid', b'NSsid')


def stat(text: bytes, reader: Container | None, owner: PodThread | None) -> bytes:
    """Correct the machine's `stat`.

    reader:  the container whose process ids it gets. None keeps the machine's.
    owner:   the thread that it describes, unless that has ended or is not traced.
    """
    tid, _, rest = text.partition(b' (')
    name, _, rest = rest.rpartition(b') ')
    fields = rest.split(b' ')
    if owner:
        fields[_STATE] = _state(owner, fields[_STATE])[:1]
    if reader:
        pid = owner.process.pid if owner else int(tid)
        name = PAUSE if reader.is_pause(pid) else name
        tid = b'%d' % reader.pids.shown(int(tid))
        fields[_PARENT] = b'%d' % reader.shown_parent(pid, int(fields[_PARENT]))
        for place in (_GROUP, _SESSION, _FOREGROUND_GROUP):
            fields[place] = b'%d' % reader.pids.shown(int(fields[place]))
    return b'%s (%s) %s' % (tid, name, b' '.join(fields))


def status(text: bytes, reader: Container | None, owner: PodThread | None) -> bytes:
    """Like `stat`, for the file `status`."""
    fields = dict(line.partition(b':\t')[::2] for line in text.split(b'\n')[:-1])
    ours = {b'TracerPid': b'0'} if reader or owner else {}
    if owner:
        ours |= _of_user(owner) | {b'State': _state(owner, fields[b'State'])}
    if reader:
        pid = int(fields[b'Tgid'])
        ours[b'PPid'] = b'%d' % reader.shown_parent(pid, int(fields[b'PPid']))
        for name in fields.keys() & _PID_FIELDS:
            ours[name] = b'\t'.join(b'%d' % reader.pids.shown(int(number)) for number in fields[name].split())
        if reader.is_pause(pid):
            ours[b'Name'] = PAUSE
    return b''.join(b'%s:\t%s\n' % (name, ours.get(name, value)) for name, value in fields.items())


def _state(t: PodThread, real: bytes) -> bytes:
    """The kernel says "tracing stop" both of a thread that waits for the tracer and of one that job control stopped."""
    if not real.startswith(b't'):
        return real
    return b'T (stopped)' if t.is_suspended else b'R (running)'


def _of_user(t: PodThread) -> dict[bytes, bytes]:
    user = t.user
    return {
        b'Uid': b'%d\t%d\t%d\t%d' % (*user.ids.uids, user.uid),
        b'Gid': b'%d\t%d\t%d\t%d' % (*user.ids.gids, user.gid),
        b'Groups': b''.join(b'%d ' % group for group in user.groups),
        b'NoNewPrivs': b'%d' % user.no_new_privileges,
        b'CapInh': b'%016x' % user.inheritable,
        b'CapPrm': b'%016x' % user.permitted,
        b'CapEff': b'%016x' % user.effective,
        b'CapBnd': b'%016x' % user.bounding,
        b'CapAmb': b'%016x' % user.ambient,
    }
