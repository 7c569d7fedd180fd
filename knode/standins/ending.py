"""Makes a stand-in server exit at once on a signal, whatever its threads are doing.

A Python signal handler runs only when the main thread returns to the interpreter, so a signal that arrives just before
`accept` would wait for the next connection. A thread reads the wakeup descriptor instead and calls `os._exit`.
No output is lost, because the servers flush each line.
"""

import os
import signal
from threading import Thread


def end_at(*numbers: signal.Signals, saying: str = '') -> None:
    """Exit with 0 at any of these signals."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer)
    for number in numbers:
        signal.signal(number, lambda *_: None)

    def leave() -> None:
        while os.read(reader, 1)[0] not in numbers:
            pass
        os.write(1, saying.encode())
        os._exit(0)

    Thread(target=leave, daemon=True).start()
