"""Writes the manual's page of differences from the list in known.py."""

import textwrap
from pathlib import Path

from .known import SECTIONS

PAGE = Path(__file__).resolve().parents[3] / "docs/reference/kafka-differences.md"
HEAD = """\
# Differences from Kafka

<!-- `scripts/test/differential.sh --page` writes this from tests/interop/differential/known.py. -->

A [test](../../tests/interop/differential/README.md) sends the same requests to Apache Kafka 4.4 and
to dlog, in every version that dlog supports, and compares the responses field by field. This page
lists every difference that it finds, apart from ids, addresses, error texts, the order of lists and
the numbers of leader epochs. [Kafka clients](../kafka.md) covers durability, limits and missing
features.
"""


def text():
    parts = [HEAD]
    for title, entries in SECTIONS.items():
        items = [f"**{known.what}** {known.why}" for known in entries]
        lines = [
            textwrap.fill(item, 100, initial_indent="- ", subsequent_indent="  ", break_on_hyphens=False)
            for item in items
        ]
        parts.append(f"## {title}\n\n" + "\n".join(lines) + "\n")
    return "\n".join(parts)


if __name__ == "__main__":
    PAGE.write_text(text())
