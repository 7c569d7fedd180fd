"""The node on which the tests of drivers and devices run, and a wait for its changes."""

from __future__ import annotations

from functools import partial

from scripts.lab.waiting import until

NODE = 'node-1'
soon = partial(until, every_s=0.1)
