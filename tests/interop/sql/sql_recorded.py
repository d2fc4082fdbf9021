"""SQL gives the answers that `make sql-judge` has recorded from a real PostgreSQL."""

from judging import Judged, recorded


class Recorded(Judged):
    def test_statements(self):
        self.assert_answers(recorded())
