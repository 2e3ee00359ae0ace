"""What applications import, and what help() shows of it."""

import inspect
import math

import pytest

import qlog_pg

FUNCTIONS = [name for name in qlog_pg.__all__ if name.islower()]


def test_each_public_name_can_be_imported_and_is_listed():
    assert [getattr(qlog_pg, name).__name__ for name in qlog_pg.__all__] == qlog_pg.__all__
    assert set(qlog_pg.__all__) <= set(dir(qlog_pg))


@pytest.mark.parametrize("name", FUNCTIONS)
def test_help_shows_real_parameters(name):
    function = getattr(qlog_pg, name)
    first, second, *_ = inspect.signature(function).parameters
    assert (function.__name__, first) == (name, "db")
    assert second in ("queue", "flow") and function.__doc__
    assert inspect.iscoroutinefunction(function) == name.endswith("_async")


@pytest.mark.parametrize("name", [name for name in FUNCTIONS if not name.endswith("_async")])
def test_async_functions_have_the_same_parameters(name):
    twin = getattr(qlog_pg, name + "_async")
    assert inspect.signature(getattr(qlog_pg, name)) == inspect.signature(twin)


def test_a_wrong_argument_names_the_function_that_was_called():
    with pytest.raises(TypeError, match=r"^push\(\) got an unexpected keyword argument 'dely'"):
        qlog_pg.push(db=None, queue="q", payload=1, dely="1 s")
    with pytest.raises(TypeError, match="not NoneType; .* the functions that end in _async"):
        qlog_pg.push(db=None, queue="q", payload=1)


def test_run_job_shows_real_parameters():
    signature = inspect.signature(qlog_pg.Runner.run_job)
    assert signature == inspect.signature(qlog_pg.AsyncRunner.run_job)
    assert "is_last_attempt" in signature.parameters


def test_errors_show_their_public_path():
    assert (qlog_pg.Reject.__module__, qlog_pg.Snooze.__module__) == ("qlog_pg",) * 2


@pytest.mark.parametrize(
    "timeout, seconds", [(math.inf, math.inf), ("0 s", math.inf), ("PT5M", 300), (5e-05, 0.00005)]
)
def test_time_limits_that_node_takes_too(timeout, seconds):
    assert qlog_pg.Handler(print, timeout=timeout).timeout == seconds
