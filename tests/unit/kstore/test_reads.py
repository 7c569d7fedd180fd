"""The rounds in which a member's linearizable reads wait for the leader."""

import random
from types import SimpleNamespace

from kstore.raft.config import RaftConfig
from kstore.replication.reads import Reads


def test_a_read_is_released_only_by_the_answer_to_its_own_round():
    tokens = []
    core = SimpleNamespace(read_index=tokens.append)
    reads = Reads(RaftConfig(1), random.Random(1), timeout_ticks=100)
    indices = []
    for index in (5, 9):
        reads.add(indices.append, 0)
        reads.ask(core)
        if index == 9:
            reads.confirmed(tokens[0], 5)  # a repeated answer to the first round
        reads.confirmed(tokens[-1], index)
        reads.applied(index)
    assert indices == [5, 9]
