"""Twenty queries give DuckDB's answers, by the command line, psycopg and Flight. DLOG_FLIGHTS names all flights."""

import math

import duckdb
from pyarrow import flight
from querying import FLIGHTS, SAMPLE, Case, flights

QUERIES = [
    "select origin, avg(dep_delay) from flights group by 1 order by 1",
    "select COUNT(*), count(dep_delay), count(tailnum), count(distinct tailnum) from flights",
    "select min(distance), max(distance), sum(distance), stddev(arr_delay) from flights",
    "select carrier, count(*) n from flights group by 1 having count(*) > 100 order by n desc, 1",
    "select carrier, flight, dep_delay from flights order by dep_delay desc nulls last, 1, 2 limit 10 offset 3",
    "select distinct origin, dest from flights where dest like 'S%' order by 1, 2",
    "select extract(hour from time) h, count(*) from flights group by 1 order by 1",
    "select cast(cast(date_trunc('day', time) as date) as text), max(arr_delay) from flights group by 1 order by 1",
    "select count(*) from flights where time between '2013-01-02T00:00:00Z' and '2013-01-03T12:00:00-05:00'",
    "select case when dep_delay > 15 then 'late' when dep_delay <= 15 then 'fine' end, count(*) from flights "
    "group by 1 order by 1",
    "select origin, count(*) filter (where arr_delay is null), median(distance * 1.0e0) from flights "
    "group by 1 order by 1",
    "select corr(dep_delay, arr_delay), avg(distance * 60.0 / air_time) from flights",
    "select lower(substr(tailnum, 1, 2)) || '-', count(*) from flights group by 1 order by 1",
    "select count(*) from flights where distance > (select avg(distance) from flights)",
    "select count(*) from flights where tailnum in (select tailnum from flights where dest = 'HNL')",
    "select count(*) from flights a join flights b on a.time = b.time and a.dest = b.dest and a.flight < b.flight",
    "with routes as (select origin, dest, count(*) n from flights group by 1, 2) select * from "
    "(select *, rank() over (partition by origin order by n desc) r from routes) where r <= 3 order by 1, r, 2",
    "select dest from flights where origin = 'JFK' except select dest from flights where origin = 'EWR' order by 1",
    "select origin, carrier, sum(air_time) from flights group by rollup (origin, carrier) order by 1, 2",
    "select max(dep_delay) v from flights union all select avg(dep_delay) from flights order by 1",
]


class Answers(Case):
    def test_they_are_those_of_duckdb(self):
        file = self.folder / "flights.jsonl"
        # The short form has enough for each query to find rows.
        file.write_bytes(b"".join(flights(FLIGHTS).splitlines(True)[:: 7 if FLIGHTS == SAMPLE else 1]))
        self.topic("flights", file.read_bytes(), "--partitions 3", "--key-json /tailnum")
        duck = duckdb.connect(config={"autoinstall_known_extensions": False})
        duck.sql("set TimeZone = 'UTC'")
        types = dict.fromkeys(["flight", "dep_delay", "arr_delay", "air_time", "distance"], "bigint")
        types |= dict.fromkeys(["carrier", "tailnum", "origin", "dest"], "text") | {"time": "timestamptz"}
        duck.read_json(str(file), columns=types).create("flights")
        server = self.serve()
        with server.postgres() as postgres, server.flight() as arrow:
            for query in QUERIES:
                wanted = duck.sql(query).fetchall()
                table = arrow.do_get(flight.Ticket(query)).read_all()
                by_flight = [tuple(row.values()) for row in table.to_pylist()]
                for got in [self.rows(query), postgres.execute(query, binary=True).fetchall(), by_flight]:
                    self.assertTrue(wanted and same(got, wanted), f"{query}\n{got}\n{wanted}")


def same(got, wanted):
    if isinstance(wanted, list | tuple):
        return len(got) == len(wanted) and all(map(same, got, wanted, strict=True))
    return math.isclose(got, wanted, rel_tol=1e-9) if isinstance(wanted, float) else got == wanted
