"""The measurement of allocations, beside a thread that allocates too."""

import threading

from tests.support.memory import allocations

MB = 1_000_000


def test_only_the_allocations_of_the_block_are_counted():
    done = threading.Event()
    of_the_thread = []

    def allocate():
        while not done.wait(0.001):
            of_the_thread.append(bytes(MB))

    thread = threading.Thread(target=allocate)
    thread.start()
    try:
        with allocations() as allocated:
            temporary = bytes(3 * MB)
            del temporary
            kept = bytes(MB)
            for _ in range(300_000):  # this lasts for many of the usual switch intervals
                pass
    finally:
        done.set()
        thread.join()
    assert (allocated.kept // len(kept), allocated.peak // len(kept)) == (1, 3)
