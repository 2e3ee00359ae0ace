"""Values that the server would read wrongly are refused before anything is sent."""

import unittest
from datetime import date, datetime, timedelta, timezone

from qlog_pg.producer import common_arguments, key_text


def sent_time(deliver_at):
    return common_arguments(None, deliver_at, None, None)[0][2]


class Values(unittest.TestCase):
    def test_a_time_needs_its_zone(self):
        for time in datetime(2030, 1, 5, 10), date(2030, 1, 5), "2030-01-05 10:00":
            with self.subTest(time), self.assertRaisesRegex(ValueError, "time zone"):
                sent_time(time)
        for time in "20300105T100000Z", "2030-01-05 10:00 US/Eastern", "2030-01-05 10:00 AM EST":
            self.assertEqual(sent_time(time), time)

    def test_a_text_without_an_hour_may_need_no_zone(self):
        for time in "now", "2030-01-05 UTC", "2030-01-05Z":
            self.assertEqual(sent_time(time), time)
        for time in "today", "tomorrow", "2030-01-05":
            with self.subTest(time), self.assertRaisesRegex(ValueError, "time zone"):
                sent_time(time)

    def test_a_key_needs_a_text_of_its_own(self):
        for key in object(), {"tenant": 1}, {"a", "b"}, frozenset(), float("nan"):
            with self.subTest(key), self.assertRaisesRegex(TypeError, "a partition or a dedup id"):
                key_text(key)
        self.assertEqual([key_text(key) for key in (7, 1.5, ("a", 1))], ["7", "1.5", "('a', 1)"])

    def test_a_time_keeps_its_zone(self):
        new_york = timezone(timedelta(hours=-5))
        sent = sent_time(datetime(2030, 1, 5, 10, tzinfo=new_york))
        self.assertEqual(sent, "2030-01-05T10:00:00-05:00")
        self.assertEqual(sent_time("2030-01-05T10:00:00.5Z"), "2030-01-05T10:00:00.5Z")
