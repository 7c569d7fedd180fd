"""The records of a write that is not finished yet. Only that write sees them, and no flush or snapshot has them."""

from kstore.engine.layers import Batch, Engine, Layer, Leap, Records, Table, Visits, present
from kstore.engine.longkeys import STORED_BYTES_MAX

DRAFT_LAYER_RECORDS = 131_072
"""The records in one layer of a draft. A larger layer would take too long to grow, to insert into, and to free."""


class Draft:
    """Changes on top of an engine's tables. Commit them or drop them."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._layers = [Layer()]
        """The layers with the draft's changes, oldest first."""
        self._long = Layer()
        """The records with long keys, which the engine keeps outside its layers."""

    def get(self, table: Table, key: bytes) -> bytes | None:
        for layer in [self._long] if len(key) > STORED_BYTES_MAX else reversed(self._layers):
            if key in layer.values[table]:
                return layer.values[table][key]
        return self._engine.get(table, key)

    def put(self, table: Table, key: bytes, value: bytes) -> None:
        self._layer_for(key).set(table, key, value)

    def delete(self, table: Table, key: bytes) -> None:
        self._layer_for(key).set(table, key, None)

    def update(self, table: Table, records: Batch) -> None:
        long = {key: records[key] for key in records if len(key) > STORED_BYTES_MAX}
        if long:
            self._long.update(table, long)
            records = {key: value for key, value in records.items() if key not in long}
        self._newest().update(table, records)

    def _layer_for(self, key: bytes) -> Layer:
        return self._long if len(key) > STORED_BYTES_MAX else self._newest()

    def _newest(self) -> Layer:
        if self._layers[-1].records >= DRAFT_LAYER_RECORDS:
            self._layers.append(Layer())
        return self._layers[-1]

    def scan(self, table: Table, start: bytes = b'', end: bytes | None = None) -> Records:
        return present(self.visit(table, start, end))

    def visit(self, table: Table, start: bytes, end: bytes | None) -> Visits:
        found = self._engine.visit(table, start, end)
        for layer in (*self._layers, self._long):
            found = layer.over(found, table, start, end)
        return found

    def leap(self, table: Table, start: bytes, end: bytes | None) -> Leap | None:
        return self._engine.leap(table, start, end, (*self._layers, self._long))

    def commit(self) -> None:
        """Make all changes part of the engine's tables."""
        for layer in self._layers:
            self._engine.adopt(layer)
        self._engine.merge(self._long)
