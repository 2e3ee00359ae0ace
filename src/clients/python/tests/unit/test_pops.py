"""Reading the result of a pop, whatever the settings of the session."""

import json
import math
from datetime import datetime, timezone

import pytest
from qlog_pg.db import pops
from qlog_pg.db.pops import Delivery, Pop

FEW = Pop("", ["q"], 1, None, None, 1000, None, expects_few=True)
NOON = datetime(2030, 6, 1, 12, tzinfo=timezone.utc).timestamp()


def read(payload="", binary=None, pushed_at="2030-06-01T12:00:00+00:00"):
    lease = ["q", 7, "2030-06-01T14:01:00.5+02:00", "2030-06-01T14:00:00.25+02:00"]
    return FEW.read(json.dumps([["id", "", 1, payload, binary, "", None, pushed_at, *lease]]))


def test_a_row_has_the_form_of_a_large_pop():
    row = ["id", "", 1, "[1]", None, None, None, NOON]
    assert read("[1]") == Delivery("q", 7, 60.25, [row])


def test_a_payload_that_is_no_json_stays_with_its_message():
    many = FEW._replace(expects_few=False)
    lease = json.dumps(["q", 7, "2030-06-01T12:01:00+00:00", "2030-06-01T12:00:00+00:00"])
    first = json.dumps(["a", "", 1, False, "{}", None, 5])
    second = json.dumps(["b", "k", 2, True, "", "d", 6])
    text = pops.BOUNDARY.join([lease, first, "1\x1e2", second, ""])
    rows = [["a", "", 1, "1\x1e2", None, "{}", None, 5], ["b", "k", 2, None, "", None, "d", 6]]
    assert many.read(text) == Delivery("q", 7, 60, rows)


def test_a_pop_without_messages():
    for pop in FEW, FEW._replace(expects_few=False):
        assert pop.read("null") is None


@pytest.mark.parametrize(
    ("printed", "value"),
    [(r"\x005c78ff", b"\0\\x\xff"), (r"\\x\000a\377", b"\\x\0a\xff"), (r"\x", b""), ("", b"")],
)
def test_both_values_of_bytea_output(printed, value):
    assert read(binary=printed).rows[0][3:5] == [None, value.hex()]


@pytest.mark.parametrize(
    ("printed", "seconds"),
    [
        ("2030-06-01T08:30:00.125-03:30", NOON + 0.125),
        ("2030-06-01T12:19:32+00:19:32", NOON),
        ("2030-06-05T16:00:00+100:00", NOON),
        ("10889-08-02T05:31:50.655+00:00", math.inf),
    ],
)
def test_times(printed, seconds):
    assert read("1", pushed_at=printed).rows[0][7] == seconds
