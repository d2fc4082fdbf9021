"""The tables and statements on which PostgreSQL judges dlog, and the file of its recorded answers."""

import datetime
import json
import lzma
import math
from collections import Counter
from decimal import Decimal
from pathlib import Path

import psycopg
from querying import Case

HERE = Path(__file__).parent / "judge"
ANSWERS = HERE / "answers.jsonl.xz"
UPDATE = "record PostgreSQL's answers with `DLOG_JUDGE_UPDATE=1 make sql-judge`"
ZONES = ["UTC", "Europe/Berlin"]
UTC = datetime.UTC
TABLES = {
    "t": "id bigint, user_id bigint, item text, qty bigint, price float8, paid boolean, ts timestamptz, loc timestamp, "
    "big numeric(20,0), amount numeric(38,2), day text, tags json, meta json",
    "u": "id bigint, name text",
    "a": "n bigint",
    "b": "n bigint",
}


def order(n):
    """One row of t as JSON. Its times span a change to summer time."""
    time = datetime.datetime(2025, 3, 27, tzinfo=UTC) + datetime.timedelta(minutes=67 * n, seconds=n * 1.25)
    row = {
        "id": n,
        "user_id": n * 7 % 10,
        "item": ["tea", "rice", "Rice", "green tea", "grün", "", None][n * 3 % 7],
        "qty": None if n % 11 == 5 else n * 5 % 8,
        "price": [19.99, 2.5, 0.1, 1.005, 104.0, 7.25][n % 6],
        "paid": [True, False, True, None, True][n % 5],
        "ts": time.isoformat(),
        "loc": (time - datetime.timedelta(hours=n % 30)).strftime("%Y-%m-%d %H:%M:%S"),
        "big": 2**64 - 1 - n,
        "amount": "AMOUNT",
        "day": str(time.date()),
        "tags": ["new", "sale", None][: n % 4],
        "meta": {"city": ["Oslo", "Lima"][n % 2], "visits": n % 13, "geo": {"lat": n / 4}, "note": None},
    }
    return json.dumps(row).replace('"AMOUNT"', str(Decimal("7.07") * n if n else "12345678901234567.89"))


ROWS = {
    "t": [order(n) for n in range(200)],
    "u": [json.dumps({"id": n, "name": f"user {n}"}) for n in range(12)],
    "a": [json.dumps({"n": n}) for n in [1, 1, 1, 2, 3]],
    "b": [json.dumps({"n": n}) for n in [1, 2, 3]],
}


def same(ours, theirs):
    """Numbers count by their value, and must be exact unless one side has a float."""
    if isinstance(ours, list | tuple) and isinstance(theirs, list | tuple):
        return len(ours) == len(theirs) and all(map(same, ours, theirs, strict=True))
    kinds = {type(ours), type(theirs)}
    if float in kinds and kinds <= {int, float, Decimal}:
        return math.isclose(ours, theirs, rel_tol=1e-13)
    return ours == theirs and (len(kinds) == 1 or kinds <= {int, Decimal})


def statements():
    """Each statement after the verdict that it must get."""
    lines = [line for line in (HERE / "statements.sql").read_text().splitlines() if line[:2] not in ["", "--"]]
    return [line.split(": ", 1) if line.startswith(("refused:", "differs:")) else ("equal", line) for line in lines]


def answer(connection, statement):
    """What the server has sent: the ids of the types and the rows as text, or an error."""
    try:
        result = connection.execute(statement).pgresult
    except psycopg.Error as error:
        return {"sqlstate": error.sqlstate, "error": str(error)}
    columns = range(result.nfields)
    rows = ([result.get_value(row, column) for column in columns] for row in range(result.ntuples))
    return {
        "types": [result.ftype(column) for column in columns],
        "rows": [[None if cell is None else cell.decode() for cell in row] for row in rows],
    }


def record(answers):
    """Takes the answers by statement and time zone."""
    lines = (json.dumps(pair, ensure_ascii=False) + "\n" for pair in answers.items())
    ANSWERS.write_bytes(lzma.compress("".join(lines).encode()))


def recorded():
    return dict(map(json.loads, lzma.decompress(ANSWERS.read_bytes()).splitlines()))


def values(connection, statement, sent):
    """The rows of an answer as psycopg reads them. An error stays as it is."""
    if "error" in sent:
        return sent
    loader = psycopg.adapt.Transformer(connection)
    loader.set_loader_types(sent["types"], psycopg.pq.Format.TEXT)
    rows = [loader.load_sequence([None if cell is None else cell.encode() for cell in row]) for row in sent["rows"]]
    if "order by" in statement or " limit " in statement:
        return rows
    return sorted(rows, key=lambda row: list(map(str, row)))


def verdict(ours, theirs):
    if isinstance(ours, list):
        return "equal" if same(ours, theirs) else "differs"
    if ours["sqlstate"] in [None, "XX000"] or " { " in ours["error"]:
        return "failed without a cause"
    return "refused" if isinstance(theirs, list) else "equal"


def url_of(port):
    return f"postgresql://postgres@127.0.0.1:{port}/postgres"


class Judged(Case):
    """Has `dlog sql serve` with the tables."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.port = cls.serve().pg_port
        for name, rows in ROWS.items():
            cls.topic(name, "\n".join(rows).encode())

    def connect(self, url, zone):
        connection = psycopg.connect(url, autocommit=True, options=f"-c TimeZone={zone}")
        connection.adapters.register_loader("json", psycopg.types.string.TextLoader)
        self.addCleanup(connection.close)
        return connection

    def assert_answers(self, of_postgresql):
        self.assertEqual({statement for _, statement in statements()}, set(of_postgresql), UPDATE)
        wrong = {}
        for zone in ZONES:
            connection = self.connect(url_of(self.port), zone)
            for wanted, statement in statements():
                ours = values(connection, statement, answer(connection, statement))
                theirs = values(connection, statement, of_postgresql[statement][zone])
                found = verdict(ours, theirs)
                if found == wanted:
                    continue
                if isinstance(ours, list) and isinstance(theirs, list):
                    different = (pair for pair in zip(ours, theirs, strict=False) if not same(*pair))
                    ours, theirs = next(different, (ours, theirs))
                wrong.setdefault(
                    statement, f"{found} in {zone}: {statement}\n  dlog: {ours!s:.400}\n  real: {theirs!s:.400}"
                )
        if wrong:
            self.fail("\n".join(wrong.values()))
        print(f"{len(statements())} statements: {dict(Counter(wanted for wanted, _ in statements()))}")
