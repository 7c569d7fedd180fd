"""The zygote: a small interpreter that forks the shim of each pod, so that no shim pays for Python's start.

Run by path with `python -I -S` (no site packages). The argument names the user ids that containers get
(`UserIdMode`): the zygote enters that user namespace once, and each of its forks has the privileges in it.
With `traced` its shims trace their containers instead, and without an argument containers get no sandbox.
With further arguments it enters the user namespace of the pods' networks instead, and its shims keep them alive.
Requests arrive on descriptor 0, a packet each, one JSON object: `{"directory": "…", "memory": {}, "own_pids": true,
"own_ipc": true, "hostname": "web-0"}`. With each comes one end of a connection, on which its fork answers as `status`
would; it is the shim's first. Behind it comes the network namespace of a pod that has its own, and last,
with `node_root`, the mount namespace of the node's root. A packet without descriptors is a ping, and is echoed.
At the end of the packets (the agent is gone) the zygote ends; its shims stay.
"""

import contextlib
import errno
import gc
import json
import os
import signal
import socket
import sys
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))))

from kcore import linux, own_code
from knode.node.linux import host, inheritance, kernel, userns
from knode.node.linux.passing import receive_with_fds
from knode.runtime.shim import interpreter, node_root, pod
from knode.runtime.shim.children import Children
from knode.runtime.shim.client import Client
from knode.runtime.shim.contract import SOCKET_FILE
from knode.runtime.shim.core import Shim

REQUEST_BYTES_MAX = 1 << 16
ENTERED = 'KUBELING_ZYGOTE_ENTERED'
"""The variable by which the zygote knows that it has started itself anew."""
SHIM_LOG_FILE = 'shim.log'
"""The file that is created when a shim crashes. A shim writes nothing else to its own streams."""


def main() -> None:
    sys.dont_write_bytecode = True  # later imports happen in other namespaces
    kept = dict(argument.split('=', 1) for argument in sys.argv[2:])
    children = Children
    if sys.argv[1:2] == [userns.UserIdMode.TRACED]:
        from knode.runtime.shim.traced_children import TracedChildren  # noqa: PLC0415 — other shims stay small

        children = TracedChildren
    elif len(sys.argv) > 1 and ENTERED not in os.environ:
        _enter(kept)
    if sys.argv[1:2] == [userns.UserIdMode.SINGLE]:
        from knode.runtime.shim import one_id  # noqa: PLC0415 — other shims stay small

        children = one_id.OneIdChildren
        one_id.machine()
    linux.resume_when_orphaned()
    inheritance.reset_limits()
    host.close_all_but(int(kept.get('router', -1)))
    own_code.keep()  # pods outlive an upgrade, and their shims, tracers and stand-ins go on loading modules
    if kept:  # the shims keep the pods' router alive (`knode.network.netns.spaces`)
        os.set_inheritable(int(kept['router']), False)
    control = socket.socket(fileno=os.dup(0))
    null = os.open(os.devnull, os.O_RDWR)
    for number in (0, 1, 2):
        os.dup2(null, number)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # shims that end while we live leave no zombie
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # we end with our agent, not with its terminal
    gc.collect()
    gc.freeze()  # keep the shared pages shared
    while True:
        try:
            text, fds = receive_with_fds(control, REQUEST_BYTES_MAX)
            if text and not fds:
                control.send(text)
                continue
        except ConnectionError:  # the agent has left its last questions behind
            return
        if not text:
            return
        request = json.loads(text)
        try:
            if pod.fork(request) == 0:
                control.close()
                request['node_root'] = fds.pop() if request.get('node_root') else -1
                for network in fds[1:]:
                    kernel.join(network, kernel.CLONE_NEWNET)
                    os.close(network)
                _answer(request, Client(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM, 0, fds[0])), children)
        except OSError as e:
            Client(socket.socket(fileno=os.dup(fds[0]))).send({'id': 0, 'error': f'pod sandbox: {e.strerror}'})
        for fd in fds:
            os.close(fd)


def _enter(kept: dict[str, str]) -> None:
    """Enter the containers' user namespace, and start anew from an interpreter that they cannot change."""
    if not kept:
        userns.enter(userns.UserIdMode(sys.argv[1]))
    elif int(kept['user']) >= 0:
        kernel.join(int(kept['user']), kernel.CLONE_NEWUSER)
    if not interpreter.IS_READ_ONLY:
        with contextlib.suppress(OSError):  # a kernel that refuses these mounts runs no images either
            interpreter.run_read_only(sys.orig_argv, {**os.environ, ENTERED: '1'})


def _answer(request: dict[str, Any], agent: Client, children: type[Children]) -> None:
    """Serve a request in the forked child. Never returns."""
    try:
        if 'probe' in request:
            from knode.runtime.shim import probe  # noqa: PLC0415 — needed once, in this fork alone

            agent.send({'id': 0, 'ok': probe.look() | children.refusals()})
        elif 'operation' in request:
            agent.send({'id': 0, 'ok': node_root.run(request['operation'], request['node_root'])})
            agent.wait_for_close()  # the agent opens our descriptors through /proc
        else:
            _be_shim(request, agent, children)
        os._exit(0)
    except BaseException:
        with contextlib.suppress(OSError):
            os.dup2(os.open(SHIM_LOG_FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), 2)
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(1)


def _be_shim(request: dict[str, Any], agent: Client, children: type[Children]) -> None:
    try:
        pod.enter(request)
        listener = _listen()
    except OSError as e:
        where = f': {e.filename}' if e.filename else ''
        agent.send({'id': 0, 'error': f'pod sandbox: {e.strerror}{where}'})
    else:
        Shim(listener, children).run(agent)


def _listen() -> socket.socket:
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listener.bind(SOCKET_FILE)
    except OSError as e:
        if e.errno != errno.EADDRINUSE:
            raise OSError(e.errno, f'bind: {e.strerror}', os.path.abspath(SOCKET_FILE)) from e
        os.unlink(SOCKET_FILE)  # of a shim that died
        listener.bind(SOCKET_FILE)
    listener.listen(16)
    listener.setblocking(False)
    return listener


if __name__ == '__main__':
    main()
