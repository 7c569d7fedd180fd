"""The estimated cost of a CEL rule."""

from kapi.cel import cost
from kapi.cel.decls import Decl
from kapi.cel.schemas import type_of_decl
from kcore.cel.compiler import check
from kcore.cel.releases import for_new_expressions
from kcore.features.gates import DEFAULT


def estimate(rule: str, decl: Decl) -> int:
    names = dict.fromkeys(('self', 'oldSelf'), type_of_decl(decl))
    return cost.estimate(check(rule, names, for_new_expressions(DEFAULT)), decl)
