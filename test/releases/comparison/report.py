"""Prints the figures of both sides, the findings and the total."""

from dataclasses import dataclass, field

from judge import MEASURES


@dataclass
class Result:
    """A case has either the figures of both sides and its findings, or the error that has kept it from running."""

    case: str
    old: dict = None
    new: dict = None
    findings: list = field(default_factory=list)
    error: str = None

    @property
    def fails(self):
        return self.error is not None or any(finding.fails for finding in self.findings)


def cell(result, measure):
    old, new = result.old[measure], result.new[measure]
    verdicts = [finding.fails for finding in result.findings if finding.measure == measure]
    mark = " !" if any(verdicts) else " *" if verdicts else "  "
    return (f"{old:,}" if old == new else f"{old:,} > {new:,}") + mark


def report(old_name, new_name, results):
    """Return the text of the report. Its last line is the total that test/release reads."""
    rows = [["case", *(f"{measure}  " for measure in MEASURES)]]
    rows += [[result.case, *(cell(result, measure) for measure in MEASURES)] for result in results if result.error is None]
    widths = [max(map(len, column)) for column in zip(*rows)]
    lines = [f"Each cell is {old_name} > {new_name}, or one figure for both. ! fails, and * is on the list.", ""]
    for name, *cells in rows:
        lines.append("  ".join([name.ljust(widths[0]), *map(str.rjust, cells, widths[1:])]).rstrip())
    lines.append("")
    for result in results:
        lines += [f"{result.case}, {finding.measure}: {finding.text}" for finding in result.findings]
        if result.error is not None:
            lines.append(f"{result.case} COULD NOT RUN {result.error}")
    failed = sum(result.fails for result in results)
    return "\n".join([*lines, f"{len(results) - failed} passed, {failed} failed"])
