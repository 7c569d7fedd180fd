"""Deduplicates equal parts of decoded objects: ten thousand pods of one template cost little more than one.

Pure. All objects that share parts are read-only.
"""

from typing import Any

from orjson import dumps


def share(new: Any, model: Any) -> Any:
    """`new` with every part that is equal in `model` replaced by that part; `model` itself when all of it is equal.

    Changes `new`. Equal means the same JSON: 1, 1.0 and true differ. Both are what a JSON decoder makes.
    """
    if new is model or (new == model and dumps(new) == dumps(model)):
        return model
    if type(new) is dict is type(model):
        for key, value in new.items():
            if type(value) is str:  # most values are, and a call costs more than the comparison
                if value == (theirs := model.get(key)):
                    new[key] = theirs
            elif (theirs := model.get(key)) is not value and theirs is not None:
                new[key] = share(value, theirs)
    elif type(new) is list is type(model):
        for at, (value, theirs) in enumerate(zip(new, model, strict=False)):
            new[at] = share(value, theirs)
    return new
