"""A step that runs in a database transaction, and stores its outcome there."""

from __future__ import annotations

import asyncio
import inspect
import random
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any, Final, NoReturn, TypeVar, overload

from sqlalchemy import Connection, Engine, exc, util

from agentnode import AsyncTaskContext, PermanentError, TaskCancelledError, TaskContext
from agentnode.base.outage import outage_delay_ms
from agentnode.handler.atomic import Execution, atomic_step
from agentnode.handler.postponing import StepPostponed
from coord.common import clock
from coord.common.durations import backoff
from coord.integrations.sql import database, restores
from coord.integrations.sql.database import AnyEngine, TransientError, is_transient
from coord.integrations.sql.markers import Marker
from coord.integrations.sql.other_connections import writing_only_to
from coord.integrations.sql.sessions import OPTIONS, StepSession

_T = TypeVar("_T")

_RETRY_FOR_S: Final = 60
_FIRST_PAUSE_S: Final = 0.01
_LONGEST_PAUSE_S: Final = 1.0


@overload
def transaction(
    ctx: AsyncTaskContext,
    engine: AnyEngine,
    f: Callable[..., Awaitable[_T]],
    *args: Any,
    key: str | None = None,
    **kwargs: Any,
) -> Coroutine[Any, Any, _T]: ...
@overload
def transaction(
    ctx: AsyncTaskContext,
    engine: AnyEngine,
    f: Callable[..., _T],
    *args: Any,
    key: str | None = None,
    **kwargs: Any,
) -> Coroutine[Any, Any, _T]: ...
@overload
def transaction(
    ctx: TaskContext,
    engine: Engine,
    f: Callable[..., _T],
    *args: Any,
    key: str | None = None,
    **kwargs: Any,
) -> _T: ...
def transaction(
    ctx: AsyncTaskContext | TaskContext,
    engine: AnyEngine,
    f: Callable[..., Any],
    *args: Any,
    key: str | None = None,
    **kwargs: Any,
) -> Any:
    """Run `f(session, *args, **kwargs)` as a step whose database writes commit exactly once, and
    return its outcome. An async handler awaits the call, and a plain one blocks.

    A plain `f` gets a `Session`. An `async def` gets an `AsyncSession`, and needs an async engine.
    The step is identified, and its outcome is typed, as in `ctx.step`, except that a `key` never
    answers for other arguments.

    `f` runs again after a serialization failure, a deadlock or an outage, so it should have no
    other effects. If the handler can observe an exception or a cancellation, nothing was
    committed. If that cannot be established, the attempt fails, and the next one finds out.
    """
    if not isinstance(ctx, AsyncTaskContext | TaskContext):
        raise TypeError(f"transaction takes the handler's context first, not {type(ctx).__name__}")
    database.check_engine(engine)
    if isinstance(ctx, TaskContext) and not isinstance(engine, Engine):
        raise PermanentError(
            "a plain handler cannot use an async engine: pass one from create_engine, or declare"
            " the handler with `async def`"
        )
    if isinstance(engine, Engine) and _is_async(f):
        raise PermanentError(
            "an async function cannot use a blocking engine: pass one from create_async_engine, or"
            " declare the function with `def`"
        )

    doubts: list[Marker] = []

    def perform(execution: Execution) -> Awaitable[Any]:
        return _Transaction(execution, engine, doubts).outcome()

    # The engines that `execution_options` derives from one engine share its dialect.
    store = engine.dialect, str(engine.get_execution_options().get("schema_translate_map"))
    return atomic_step(ctx, perform, f, (None, *args), kwargs, key, store)  # None is the session


def _is_async(function: Any) -> bool:
    while isinstance(function, partial):
        function = function.func
    forms = function, inspect.unwrap(function), type(function).__call__
    return any(map(inspect.iscoroutinefunction, forms))


class _Transaction:
    """One execution of the step.

    The marker is inserted last, so a worker that freezes inside the function holds up its successor
    only if it has locked the application's own rows. An execution that is postponed after it may
    have committed leaves its marker in `doubts`, for the next one."""

    def __init__(self, execution: Execution, engine: AnyEngine, doubts: list[Marker]) -> None:
        self._execution, self._engine, claim = execution, engine, execution.claim
        self._name = execution.call.span_name
        self._doubts, self._is_in_doubt = doubts, execution.may_have_committed or bool(doubts)
        self._marker = (
            doubts.pop()
            if doubts
            else Marker(
                execution.key,
                claim.fencing_token,
                cluster_id=claim.cluster_id,
                namespace=execution.namespace(),
                task_id=claim.task_id,
                submitted_unix_ms=claim.submitted_unix_ms,
            )
        )
        self._is_abandoned = False  # a thread outlives the cancellation of its caller
        self._has_called = False
        self._after_commit: Exception | None = None  # it has undone a commit of the session
        self._lost_markers: Callable[[Connection], str] | None = None
        self._retries = 0
        self._gives_up_s = 0.0

    async def outcome(self) -> Any:
        """Return the outcome of the one transaction that commits."""
        data: bytes | None
        try:
            try:
                await self._execution.announce()
                await self._check_restore()
                data = await self._retrying(self._commit, may_postpone=True)
            finally:
                self._is_abandoned = True
        except StepPostponed:
            if self._is_in_doubt:
                self._doubts.append(self._marker)
            raise
        except (Exception, asyncio.CancelledError) as error:
            if (data := await self._outcome_despite(error)) is None:
                self._check_lost_commit(error)
                raise
        return self._execution.committed(data)

    def _check_lost_commit(self, error: BaseException) -> None:
        """Stop the run, whose handler could catch the error and rely on the writes. A conflict
        or an outage is no mistake of the function, and can undo any transaction."""
        execution, cause = self._execution, self._after_commit
        if (
            cause is None
            or cause is not error
            or execution.has_legacy_journal
            or not execution.is_observed
        ):
            return
        if not is_transient(cause) and outage_delay_ms(cause) is None:
            mistake = PermanentError(
                f"{self._name!r} raised {type(cause).__name__} after session.commit(), which only"
                " ends a savepoint, so all its writes were rolled back. To keep them, return a"
                " value instead. Otherwise, replace the commit with session.flush()"
            )
            mistake.__cause__ = cause
            execution.abort(mistake)

    async def _check_restore(self) -> None:
        execution, claim = self._execution, self._execution.claim
        if restores.may_be_restored(claim.task_id, claim.fencing_token):
            status = await execution.cluster_status()
            self._lost_markers = restores.lost_markers(status, execution.namespace(), claim.task_id)

    async def _outcome_despite(self, error: BaseException) -> bytes | None:
        """Return the outcome if a transaction has committed after all: that of a lost reply, or of
        another worker, whose writes may have caused the error. None means that none will."""
        execution, is_failure = self._execution, isinstance(error, Exception)
        if is_failure:
            execution.check_cancelled()  # the successor may see another outcome than this error
        if isinstance(error, TaskCancelledError) or not execution.is_observed:
            return None
        if not self._is_in_doubt:
            if is_failure and self._has_called:
                with suppress(Exception):  # only a copy of the cluster can have committed
                    return await self._run(self._marker.outcome)
            return None
        try:
            return await self._retrying(self._fence)
        except (Exception, asyncio.CancelledError) as problem:
            if isinstance(problem, TaskCancelledError) or not execution.is_observed:
                raise
            reason = str(problem).partition("\n")[0] or "the call was cancelled"
            unknown = ConnectionError(
                f"cannot determine whether the transaction {self._name!r} has committed ({reason})."
                " Retry the task once the database is available; it will not write twice"
            )
            unknown.__cause__ = error
            execution.abort(unknown)

    async def _retrying(
        self, work: Callable[[Connection], _T], *, may_postpone: bool = False
    ) -> _T:
        while True:
            try:
                return await self._run(work)
            except Exception as error:
                self._gives_up_s = self._gives_up_s or clock.now_s() + _RETRY_FOR_S
                is_outage = outage_delay_ms(error) is not None
                if is_outage and may_postpone and self._retries:  # the pool may only be stale
                    self._execution.postpone_for_outage(error)
                if clock.now_s() >= self._gives_up_s or not (is_outage or is_transient(error)):
                    raise
            pause_s = backoff(_FIRST_PAUSE_S, _LONGEST_PAUSE_S, self._retries)
            self._retries += 1
            await self._execution.pause(random.uniform(pause_s / 2, pause_s))

    async def _run(self, work: Callable[[Connection], _T]) -> _T:
        terminators: list[Callable[[], None]] = []

        def connected(engine: Engine) -> _T:
            try:
                connection = database.connect(engine)
            except Exception as error:
                if self._is_in_doubt:  # only the database has the answer, so wait for it
                    raise TransientError(f"cannot connect to the database: {error}") from error
                raise
            driver: Any = connection.connection.dbapi_connection
            terminators.append(partial(engine.dialect.do_terminate, driver))
            with database.closing(connection):
                return work(connection)

        if self._execution.is_blocking:
            assert isinstance(self._engine, Engine)
            return connected(self._engine)
        try:
            return await database.off_loop(self._engine, connected)
        except GeneratorExit:
            # A test cluster has killed the worker, so an async engine can await no rollback. The
            # connection must release its locks, as that of a killed process does.
            for terminate in () if isinstance(self._engine, Engine) else terminators:
                with suppress(Exception):  # not every driver can close without awaiting
                    terminate()
            raise

    # ---- blocking code

    def _commit(self, connection: Connection) -> bytes:
        data, settings = self._marker.find(connection)
        if data is not None:
            return data
        if self._lost_markers is not None and (reason := self._lost_markers(connection)):
            if not self._execution.has_legacy_journal:
                self._execution.abort(
                    PermanentError(f"{self._name!r} did not run, because {reason}")
                )
            self._execution.warn(f"{self._name!r} runs, although {reason.partition('. ')[0]}")
        self._check_wanted()
        database.begin(connection, exclusive=self._retries > 0)
        if self._has_called:
            self._execution.check_repeatable()
        self._has_called = True
        session, given = self._open_session(connection)
        try:
            data = self._call(connection, session, given)
        finally:
            session.release()
        with settings.restored():
            self._marker.insert(connection, data)
        # In this order, a caller that abandons the thread either stops it or sees the doubt.
        self._is_in_doubt = True
        self._check_wanted()
        connection.commit()
        session.note_commit()
        settings.reset()
        return data

    def _check_wanted(self) -> None:
        self._execution.check_cancelled()
        if self._is_abandoned:
            raise TaskCancelledError("the call was cancelled")

    def _fence(self, connection: Connection) -> bytes | None:
        """Return the committed outcome, or else ensure that no earlier try can still commit."""
        if (data := self._marker.outcome(connection)) is None:
            database.begin(connection)
            self._marker.insert(connection, None)
            connection.commit()
        return data

    def _open_session(self, connection: Connection) -> tuple[StepSession, Any]:
        """Return a session, and the form of it that the function takes."""
        engine = self._engine
        if isinstance(engine, Engine) or not _is_async(self._execution.call.function):
            session = StepSession(connection, **OPTIONS)
            return session, session
        from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession

        bind = AsyncConnection(engine, connection)
        given = AsyncSession(bind, sync_session_class=StepSession, **OPTIONS)
        assert isinstance(given.sync_session, StepSession)
        return given.sync_session, given

    def _call(self, connection: Connection, session: StepSession, given: Any) -> bytes:
        """Run the function and flush its session. Return its outcome as it is stored."""
        call = self._execution.call
        assert call.function is not None
        is_legacy = self._execution.has_legacy_journal
        confined = nullcontext() if is_legacy else writing_only_to(connection, self._refuse_write)
        with database.kept_open(connection, self._name), confined:
            try:
                value = call.function(given, *call.args[1:], **call.kwargs)
                value = value if given is session else util.await_only(value)
                session.flush()
            except Exception as error:
                self._after_commit = error if session.has_committed else None
                raise
            data = self._encode(value)  # this runs a generator, which may write too
        try:
            session.commit()
        except exc.DBAPIError as error:
            if database.has_lost_savepoint(error):
                self._execution.abort(
                    PermanentError(
                        f"the transaction ended inside {self._name!r}, so some of its writes may"
                        " have committed without a record. Check the database before you retry the"
                        " task, and do not commit through the driver's connection or a SQL script"
                    )
                )
            raise
        self._execution.check_unchanged()
        return data

    def _refuse_write(self) -> NoReturn:
        self._execution.abort(
            PermanentError(
                f"{self._name!r} tried to write on another connection, where a retry would repeat"
                " the write: use the session that it was given, or make another transaction"
            )
        )

    def _encode(self, value: object) -> bytes:
        # Exceptions from a generator's body must not pass for those of the serializer.
        value = [*value] if inspect.isgenerator(value) else value
        try:
            return self._execution.encode(value)
        except PermanentError as error:
            raise PermanentError(
                f"the transaction was rolled back, because {error}. Return plain data, such as"
                " an ID, a data class or a pydantic model, and not a row or an ORM object"
            ) from None
