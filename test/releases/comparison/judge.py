"""Decides which figures of two sides differ, and which of the differences are accepted. It needs no server."""

from dataclasses import dataclass

MEASURES = ("done", "dead", "deleted", "left", "calls", "wal")


@dataclass(frozen=True)
class Tolerance:
    """Two figures are alike if the larger is at most `factor` times the smaller, plus `floor`."""

    factor: float = 1
    floor: int = 0

    def direction(self, old, new):
        """Return "more" or "less" for a new figure that differs from the old one, and None for one that is alike."""
        smaller, larger = sorted((old, new))
        # Only `deleted` can be negative, when a job was done twice. A factor must not move the bound below such a figure.
        if larger <= max(smaller, smaller * self.factor) + self.floor:
            return None
        return "more" if new > old else "less"


EXACT = Tolerance()

# Background duties write some WAL of their own, so its bytes are never exact.
USUAL_TOLERANCES = {**dict.fromkeys(MEASURES, EXACT), "wal": Tolerance(1.5, 20_000)}


@dataclass(frozen=True)
class Finding:
    """A difference, or a line of the list that no difference matches."""

    case: str
    measure: str
    text: str
    fails: bool


def parse_accepted(text, case_names):
    """Return the reasons in the text of a file in accepted/, by (case, measure, direction). Raise ValueError for a bad line."""
    reasons = {}
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        fields = [field.strip() for field in line.split("|", 3)]
        if len(fields) != 4 or not fields[3]:
            raise ValueError(f"line {number} needs a case, a measure, a direction and a reason")
        key = tuple(fields[:3])
        for value, known, kind in zip(key, (case_names, MEASURES, ("more", "less")), ("case", "measure", "direction")):
            if value not in known:
                raise ValueError(f"line {number} has the unknown {kind} '{value}'")
        if key in reasons:
            raise ValueError(f"line {number} repeats an earlier one")
        reasons[key] = fields[3]
    return reasons


def judge(case, tolerances, old, new, accepted):
    """Return the findings for the figures of one case. `tolerances` has those that differ from the usual ones."""
    findings = []
    for measure in MEASURES:
        before, after = old[measure], new[measure]
        change = f"{before:,} -> {after:,}"
        direction = tolerances.get(measure, USUAL_TOLERANCES[measure]).direction(before, after)
        if direction:
            reason = accepted.get((case, measure, direction))
            verdict = f"accepted: {reason}" if reason else "NOT ACCEPTED"
            findings.append(Finding(case, measure, f"{direction}, {change}, {verdict}", fails=not reason))
        for listed in {"more", "less"} - {direction}:
            if (case, measure, listed) in accepted:
                # A difference near the bound shows in one run and not in the next. So its line fails only if the figure has not moved that way at all.
                is_gone = EXACT.direction(before, after) != listed
                verdict = "NO LONGER SHOWS" if is_gone else "is within the tolerance in this run"
                findings.append(Finding(case, measure, f"{change}, the accepted '{listed}' {verdict}", fails=is_gone))
    return findings
