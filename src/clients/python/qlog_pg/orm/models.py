"""Taking a failed step back in the models of a session of SQLAlchemy."""

from __future__ import annotations

from importlib import import_module
from typing import Any
from weakref import WeakKeyDictionary, WeakSet


class ModelChanges:
    """The models that a session has inserted and deleted in one part of a job with steps.

    The session's commit() only flushes into the job's transaction. But the session then takes its
    changes for stored, and its rollback() no longer undoes them in the models.
    """

    def __init__(self, session: Any) -> None:
        self._session = session
        self._orm = import_module("sqlalchemy.orm")
        self._state_of = import_module("sqlalchemy").inspect

        # The references are weak, like the session's, as a step may write millions of models.
        self._inserted: WeakKeyDictionary[Any, dict[str, object]] = WeakKeyDictionary()
        self._deleted: WeakSet[Any] = WeakSet()
        listen = import_module("sqlalchemy.event").listen
        listen(session, "pending_to_persistent", self._note_insert)
        listen(session, "persistent_to_deleted", self._note_delete)

    def _note_insert(self, session: object, model: object) -> None:
        # commit() may expire the values, and after a rollback no row is left to load them from.
        state = self._state_of(model)
        values, columns = state.dict, state.mapper.column_attrs.keys()
        self._inserted[state] = {name: values[name] for name in columns if name in values}

    def _note_delete(self, session: object, model: object) -> None:
        self._deleted.add(self._state_of(model))

    def forget(self) -> None:
        self._inserted.clear()
        self._deleted.clear()

    def undo(self) -> None:
        """Leave the models as the session's rollback() would have, without any commit()."""
        for state, values in list(self._inserted.items()):
            model = state.object
            if model is not None and state.has_identity:
                self._make_new(model, values)
        for state in list(self._deleted):
            model = state.object

            # A model that this part has also inserted has lost its identity above. A persistent
            # one was brought back by the session's own rollback.
            if model is not None and state.has_identity and not state.persistent:
                self._bring_back(model, state)
        if self._session.in_transaction():  # add() has begun one.
            self._session.rollback()
        self._session.expire_all()

    def _make_new(self, model: object, values: dict[str, object]) -> None:
        """Take a model out of the session, so that another add() inserts it."""
        self._orm.make_transient(model)
        for name, value in values.items():
            self._orm.attributes.set_committed_value(model, name, value)

    def _bring_back(self, model: object, state: Any) -> None:
        """Put a deleted model into the session again."""
        mapper = state.mapper
        names = [mapper.get_property_by_column(column).key for column in mapper.primary_key]
        self._make_new(model, dict(zip(names, state.identity)))

        # add() would cascade to the related models, and refuses one that is deleted. So the model
        # forgets them, and loads them again at the next access.
        for name in mapper.relationships.keys():
            state.dict.pop(name, None)
        self._orm.make_transient_to_detached(model)
        if state.key not in self._session.identity_map:
            self._session.add(model)
