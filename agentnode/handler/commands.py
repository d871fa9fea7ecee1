"""`ctx.exec`: its arguments, its identity as a durable call, and its outcomes."""

from __future__ import annotations

import hashlib
import os
import shlex
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from pydantic import SecretStr
from pydantic_core import SchemaSerializer, core_schema

from agentnode.base.durations import Duration, to_ms
from agentnode.base.identity import command_environment
from agentnode.base.masking import Masks, masked
from agentnode.base.work.activity import current_work
from agentnode.base.work.commands import Command
from agentnode.errors import PermanentError
from agentnode.handler.command_output import WholeStream, excerpt, stream_text
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.inputs.capture import with_input
from agentnode.replay.journal.lease_paths import portable, portable_bytes
from coord.client.serializer.environment import is_secret, secret_variables

Word: TypeAlias = str | os.PathLike[str]
CommandLine: TypeAlias = str | Sequence[Word]
Environment: TypeAlias = Mapping[str, Word | SecretStr]

_KEPT_CHARS: Final = 5_000  # of each stream in an exception, which must fit into its record
_SHOWN_CHARS: Final = 1_000


@dataclass(frozen=True, eq=False, repr=False)
class ExecResult:
    """The result of `ctx.exec`. `returncode` is negative if a signal ended the command.

    Reading `stdout` or `stderr` raises PermanentError if that stream exceeded 1 MiB, or contained a
    secret of the worker's environment."""

    returncode: int
    stdout: str
    stderr: str

    if not TYPE_CHECKING:
        stdout, stderr = WholeStream(), WholeStream()
        # Storing a result does not count as reading its output.
        __pydantic_serializer__ = SchemaSerializer(
            core_schema.any_schema(
                serialization=core_schema.plain_serializer_function_ser_schema(vars)
            )
        )

    @property
    def stdout_excerpt(self) -> str:
        """`stdout` with its secrets masked, and without its middle if it exceeds 1 MiB."""
        return excerpt(self, "stdout")

    @property
    def stderr_excerpt(self) -> str:
        """The same for `stderr`."""
        return excerpt(self, "stderr")

    def __eq__(self, other: object) -> bool:
        return vars(self) == vars(other) if type(other) is type(self) else NotImplemented

    def __hash__(self) -> int:
        return hash(frozenset(vars(self).items()))

    def __repr__(self) -> str:
        return f"ExecResult({', '.join(f'{name}={one!r}' for name, one in vars(self).items())})"


class _WithOutput:
    """The streams of an exception. In `subprocess`, `stdout` is an alias of `output`."""

    output: Any = WholeStream()
    stderr: Any = WholeStream()

    @property
    def stdout_excerpt(self) -> str:
        return excerpt(self, "output")

    @property
    def stderr_excerpt(self) -> str:
        return excerpt(self, "stderr")


class CommandFailedError(_WithOutput, subprocess.CalledProcessError):
    def __str__(self) -> str:
        return _described(self, f"exited with code {self.returncode}")


class CommandTimeoutError(_WithOutput, subprocess.TimeoutExpired, TimeoutError):
    def __str__(self) -> str:
        return _described(self, f"timed out after {self.timeout * 1_000:.0f} ms")


def _described(error: CommandFailedError | CommandTimeoutError, what: str) -> str:
    """Summaries show only the first line, so that has the end of the output too."""
    kept = error.stdout_excerpt, error.stderr_excerpt
    streams = [one.strip()[-_SHOWN_CHARS:] for one in kept if one]
    lines = "\n".join(streams).splitlines()
    summary = ": ".join([f"the command {error.cmd[:200]!r} {what}", *lines[-1:]])
    return "\n".join([summary, *lines]) if len(lines) > 1 else summary


class Execution:
    """The arguments of one `ctx.exec`. Raises PermanentError if they are invalid."""

    def __init__(
        self,
        run: Run,
        command: CommandLine,
        *,
        cwd: Word | None = None,
        env: Environment | None = None,
        input: str | bytes | None = None,  # noqa: A002 - as in `subprocess`
        timeout_ms: Duration | None = None,
        check: bool = False,
    ) -> None:
        if os.name != "posix":
            raise PermanentError("ctx.exec needs Linux or macOS: on Windows, use WSL")
        words = ["/bin/sh", "-c", command] if isinstance(command, str) else command
        _require(isinstance(words, list | tuple) and words, "command", "text or a list of words")
        _require(isinstance(env, Mapping | None), "env", "a mapping")
        _require(isinstance(input, str | bytes | None), "input", "text or bytes")
        limit_ms = to_ms(timeout_ms)
        is_duration = isinstance(limit_ms, int | float) and limit_ms > 0
        _require(limit_ms is None or is_duration, "timeout_ms", "a positive duration or None")
        self._run, self._check = run, bool(check)
        self._words = [_text(one, "each word of the command") for one in words]
        self._line = command if isinstance(command, str) else shlex.join(self._words)
        self._cwd = None if cwd is None else _text(cwd, "cwd")
        self._env = None if env is None else dict(map(_variable, env.items()))
        self._hidden = {name for name, one in (env or {}).items() if isinstance(one, SecretStr)}
        self._input = os.fsencode(input or b"")
        self._timeout_s = limit_ms and limit_ms / 1_000

    @property
    def is_enclosed(self) -> bool:
        """True inside a step, an effect or the `setup` of a workspace."""
        if (work := current_work.get()) is not None:
            return work.command_key is None
        return (step := current_step()) is not None and step.owner is self._run

    def default_key(self, data: object) -> str | None:
        work = current_work.get()
        return work.command_key(data) if work and work.command_key else None

    def as_call(self, *, blocks: bool) -> tuple[Callable[..., Any], dict[str, Any]]:
        """Return the function of a durable call, and the keyword arguments that identify it."""
        perform = self.exec_blocking if blocks else self.exec

        def exec(**_: object) -> ExecResult:  # noqa: A001 - the name in journals
            return perform()  # type: ignore[return-value]  # a step awaits what it returns

        def shown() -> dict[str, Any]:
            return {"command": masked(self._line), "cwd": self._cwd}

        stdin = hashlib.sha256(portable_bytes(self._input)).hexdigest()
        data = {"command": self._words, "cwd": self._cwd, "env": self._env_digest(), "input": stdin}
        return with_input(exec, "exec", shown), {**data, "check": self._check}

    def _env_digest(self) -> str:
        """Leave out what may differ between workers: secrets, and inherited values."""
        own, secrets = [], secret_variables(with_settings=True).values() if self._env else ()
        for name, value in sorted((self._env or {}).items()):
            is_hidden = name in self._hidden or is_secret(name, value)
            if not is_hidden and value != (inherited := os.environ.get(name)):
                rest = value.replace(inherited, "") if inherited and "PATH" in name else value
                for secret in secrets:
                    rest = rest.replace(secret, "")
                own.append((name, portable(rest)))
        return hashlib.sha256(ascii(own).encode()).hexdigest()

    async def exec(self) -> ExecResult:
        await (command := self._start()).finished()
        return self._result(command)

    def exec_blocking(self) -> ExecResult:
        if (step := current_step()) is not None:
            step.check_timeout()
        (command := self._start()).wait()
        return self._result(command)

    def _start(self) -> Command:
        options: dict[str, Any] = {
            "cwd": self._cwd,
            "stdin": self._input,
            "timeout_s": self._timeout_s,
        }
        try:
            return Command(self._run.held, self._words, env=self._variables(), **options)
        except BaseException as error:
            error.__traceback__ = None  # error trackers would send the secrets in its frames
            raise

    def _variables(self) -> Mapping[str, str] | None:
        """Return the command's environment, or None for all of the worker's, as in 0.9.0."""
        if self._env is not None or self._run.is_spared:
            return self._env
        return command_environment()

    def _result(self, command: Command) -> ExecResult:
        masks, is_spared = Masks(), self._run.is_spared
        streams = command.stdout, command.stderr
        if command.timed_out or (self._check and command.returncode):
            line = masks.apply(self._line)[:_KEPT_CHARS]
            stdout, stderr = (
                stream_text(one, masks, last_chars=_KEPT_CHARS, is_spared=is_spared)
                for one in streams
            )
            if command.timed_out:
                raise CommandTimeoutError(line, self._timeout_s or 0, stdout, stderr)
            raise CommandFailedError(command.returncode, line, stdout, stderr)
        # A spared run would take masked output for the real one.
        texts = (str(one) if is_spared else stream_text(one, masks) for one in streams)
        return ExecResult(command.returncode, *texts)


def _require(is_valid: object, name: str, expected: str) -> None:
    if not is_valid:
        raise PermanentError(f"in ctx.exec, {name} must be {expected}")


def _text(value: object, name: str) -> str:
    text = os.fspath(value) if isinstance(value, os.PathLike) else value
    _require(isinstance(text, str), name, f"text or a path, not {type(value).__name__}")
    _require("\0" not in str(text), name, "free of NUL characters")
    return str.__str__(text)  # the value of a string enum, and not its name


def _variable(item: tuple[str, object]) -> tuple[str, str]:
    name, value = _text(item[0], "each name in env"), item[1]
    _require(name and "=" not in name, "each name in env", "text without '='")
    plain = value.get_secret_value() if isinstance(value, SecretStr) else value
    return name, _text(plain, f"env[{name!r}]")
