"""The node on which the tests of drivers and devices run, and a wait for its changes."""

from functools import partial

from tests.lab.waiting import until

NODE = 'node-1'
soon = partial(until, every_s=0.1)
