"""Draws a seeded sample of mutmut's mutants: first some modules of a package, then mutants in their functions."""

from __future__ import annotations

import difflib
import random
from collections import defaultdict
from pathlib import Path

import libcst
from mutmut.mutation.file_mutation import create_mutations

from scripts.mutation_run.record import Mutant, Record
from scripts.mutation_run.sandbox import SWITCHES
from scripts.mutation_run.switches import switchable

MODULES = 6


def draw(package: str, count: int, seed: int) -> Record:
    chance = random.Random(f'{package} {seed}')
    paths = sorted(str(path) for path in Path(package).rglob('*.py') if 'def ' in path.read_text())
    record = Record()
    pool = []
    for path in chance.sample(paths, MODULES):
        record.originals[path] = Path(path).read_text()
        module, mutations, *_ = create_mutations(path, record.originals[path])
        inside = [each for each in mutations if isinstance(each.contained_by_top_level_function, libcst.FunctionDef)]
        pool += [(path, module, mutation) for mutation in inside]
    sources: dict[str, dict[int, str]] = defaultdict(dict)
    for number, index in enumerate(sorted(chance.sample(range(len(pool)), min(count, len(pool)))), 1):
        path, module, mutation = pool[index]
        source = module.deep_replace(mutation.original_node, mutation.mutated_node).code
        sources[path][number] = source
        lines = difflib.unified_diff(record.originals[path].splitlines(), source.splitlines(), n=0, lineterm='')
        record.mutants.append(Mutant(number=number, path=path, diff='\n'.join(list(lines)[2:])))
    for path, mutated in sources.items():
        record.switchable[path] = switchable(record.originals[path], mutated, SWITCHES)
    return record
