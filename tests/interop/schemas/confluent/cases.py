"""What Judge.java writes. `typed` is the value that `consume --decode --typed` must print, unless it is JSON."""

import base64
import json
from decimal import Decimal

from registry import UUID, avro, logical

KINDS = "AVRO", "PROTOBUF", "JSON"
CONNECT = "org.apache.kafka.connect.data."


def units(number):
    return base64.b64encode(number.to_bytes(number.bit_length() // 8 + 1, "big", signed=True)).decode()


def struct(name, /, **fields):
    return {"type": "struct", "name": name, "fields": [schema | {"field": field} for field, schema in fields.items()]}


def column(kind, values, /, typed=None, in_protobuf=None, **schema):
    """Connect's schema, three values in its JSON, and the same as dlog prints them for each converter."""
    printed = {"AVRO": typed or values, "PROTOBUF": in_protobuf or typed or values}
    return (kind if isinstance(kind, dict) else {"type": kind}) | schema, values, printed


def decimal(scale, *numbers, **parameters):
    typed = [Decimal(f"{number}e{-scale}") for number in numbers]
    parameters = {"scale": str(scale)} | {f"connect.decimal.{name}": str(it) for name, it in parameters.items()}
    return column("bytes", [units(it) for it in numbers], typed, name=f"{CONNECT}Decimal", parameters=parameters)


def of_debezium(kind, name, values, typed):
    """Protobuf's converter drops these names."""
    return column(kind, values, typed, values, name=f"io.debezium.time.{name}")


def entries(*maps):
    return [[{"key": key, "value": value} for key, value in pairs] for pairs in maps]


INT, TEXT = {"type": "int32"}, {"type": "string"}
DAYS = [19784, -1, 0], ["2024-03-02", "1969-12-31", "1970-01-01"]
TIMES = ["2024-03-02T06:00:00.250", "1969-12-31T23:59:59.999", "1970-01-01T00:00:00"]
MILLIS = [1709359200250, -1, 0]
PAIRS = [[[1, "a"]], [[-1, ""]], []]
COLUMNS = {
    "id": column("int64", [2**63 - 1, -(2**63), 0]),
    "tiny": column("int8", [127, -128, 0]),
    "small": column("int16", [32767, -32768, 0]),
    "medium": column("int32", [2**31 - 1, -(2**31), 0]),
    "single": column("float", [0.5, -0.1, 0.0]),
    "wide": column("double", [0.1, -1e300, 0.0]),
    "deleted": column("boolean", [True, False, False]),
    "price": decimal(2, 1250, -5, 0, precision=10),
    "__deleted": column("string", ["té\n\0", "🙂", ""]),
    "blob": column("bytes", ["/wA=", "YWJjZA==", ""]),
    "note": column("string", ["a", "", None], in_protobuf=["a", "", ""], optional=True),
    "day": column("int32", *DAYS, name=f"{CONNECT}Date"),
    "clock": column(
        "int32", [32400500, 86399999, 0], ["09:00:00.500", "23:59:59.999", "00:00:00"], name=f"{CONNECT}Time"
    ),
    "at": column("int64", MILLIS, [f"{time}Z" for time in TIMES], name=f"{CONNECT}Timestamp"),
    "tags": column("array", [[1, -1], [0], []], items=INT),
    "stock": column("map", [{"a": 1}, {"": 0}, {}], None, entries([("a", 1)], [("", 0)], []), keys=TEXT, values=INT),
    "names": column("map", PAIRS, entries(*PAIRS), keys=INT, values=TEXT),
    "place": column(struct("Place", zip=INT), [{"zip": 1}, {"zip": -1}, {"zip": 0}]),
    "oracle": decimal(127, 125 * 10**126, -(10**127), 0),
    "hundreds": decimal(-2, 12, -1, 0),
    "numeric": column(
        struct("io.debezium.data.VariableScaleDecimal", scale=INT, value={"type": "bytes"}),
        [{"scale": scale, "value": units(number)} for scale, number in ((3, 12500), (20, -1), (0, 0))],
        [Decimal("12.5"), Decimal("-1e-20"), 0],
    ),
    "born": of_debezium("int32", "Date", *DAYS),
    "opens": of_debezium("int64", "MicroTime", [1, 60_000_000, 0], ["00:00:00.000001", "00:01:00", "00:00:00"]),
    "seen": of_debezium("int64", "MicroTimestamp", [1000 * it for it in MILLIS], TIMES),
}


def of_connect(kind):
    """A table that gains columns, as rows and as Debezium's changes."""
    for width in 8, 16, len(COLUMNS):
        columns = dict(list(COLUMNS.items())[:width])
        table = struct("shop.Value", **{name: it[0] for name, it in columns.items()})
        for at in range(3):
            row = {name: it[1][at] for name, it in columns.items()}
            typed = {name: it[2][kind][at] for name, it in columns.items() if kind != "JSON"}
            yield {"topic": "rows", "connect": {"schema": table, "payload": row}, "typed": typed}
            if at < 2:
                change = struct("shop.Envelope", op=TEXT, after=table | {"optional": True})
                connect = {"schema": change, "payload": {"op": "c", "after": row}}
                yield {"topic": "changes", "connect": connect, "typed": {"op": "c", "after": typed}}


def schema(subject, text, **versions):
    references = [{"name": name, "subject": name, "version": version} for name, version in versions.items()]
    return {"subject": subject, "text": text if isinstance(text, str) else json.dumps(text), "references": references}


def of_avro():
    """`Status` is reached in two versions."""
    symbols = ["NEW", "PAID"], ["NEW", "CANCELLED", "PAID"]
    shared = [schema("Status", {"type": "enum", "name": "Status", "symbols": each}) for each in symbols]
    shared.append(schema("Item", avro("Item", status="Status", next=["null", "Item"]), Status=1))
    last = {"status": "NEW", "next": None}
    fields = {
        "item": ("Item", {"status": "PAID", "next": {"Item": last}}, {"status": "PAID", "next": last}),
        "id": (logical("string", "uuid"), UUID, UUID),
        "count": (["null", "int", "double"], {"int": 9}, 9),
        "code": (["null", {"type": "fixed", "name": "Code", "size": 4}], {"Code": "abcd"}, "YWJjZA=="),
        "local": (logical("long", "local-timestamp-millis"), MILLIS[0], TIMES[0]),
        "extra": (["null", {"type": "map", "values": "long"}], {"map": {"b": 1, "a": 2}}, {"a": 2, "b": 1}),
    }
    for width in 2, 4, 6:
        types, value, typed = ({name: it[at] for name, it in list(fields.items())[:width]} for at in range(3))
        schemas = [*shared, schema("AVRO.orders-value", avro("Order", status="Status", **types), Status=2, Item=1)]
        for status in {"status": "CANCELLED"}, {"status": "PAID"}:
            yield {"topic": "orders", "schemas": schemas, "value": value | status, "typed": typed | status}


ADDRESS = "region_code language_code postal_code sorting_code administrative_area locality sublocality organization"
DATE, TIME = {"year": 2024, "month": 3, "day": 2}, {"hours": 9, "minutes": 5, "seconds": 1, "nanos": 7}
# For each file that no client registers: its type, a value, and what dlog prints if that differs.
OF_GOOGLE = {
    "calendar_period": ("CalendarPeriod", "YEAR"),
    "color": ("Color", {"red": 0.5, "green": 0.25, "blue": 1.0, "alpha": 0.75}),
    "date": ("Date", DATE, "2024-03-02"),
    "datetime": ("DateTime", DATE | TIME | {"time_zone": {"id": "UTC", "version": "1"}}),
    "dayofweek": ("DayOfWeek", "SUNDAY"),
    "decimal": ("Decimal", {"value": "12.50"}, 12.5),
    "expr": ("Expr", {name: name for name in ("expression", "title", "description", "location")}),
    "fraction": ("Fraction", {"numerator": 1, "denominator": 3}),
    "interval": ("Interval", {"start_time": f"{TIMES[1]}Z", "end_time": f"{TIMES[0]}Z"}),
    "latlng": ("LatLng", {"latitude": 1.5, "longitude": -2.5}),
    "money": ("Money", {"currency_code": "EUR", "units": 1, "nanos": 2}),
    "month": ("Month", "DECEMBER"),
    "phone_number": ("PhoneNumber", {"short_code": {"region_code": "BB", "number": "1"}, "extension": "2"}),
    "postal_address": (
        "PostalAddress",
        {name: name for name in ADDRESS.split()} | {"revision": 1, "address_lines": ["a"], "recipients": ["b"]},
    ),
    "quaternion": ("Quaternion", {"x": 1.0, "y": 2.0, "z": 3.0, "w": 4.0}),
    "timeofday": ("TimeOfDay", TIME, "09:05:01.000000007"),
}


def of_protobuf():
    """Nested messages follow a map, and `protoc` would refuse the options and the enums."""
    part = schema("part.proto", 'syntax = "proto3"; message Part { sint32 n = 1; }')
    for width in 0, 8, 16:
        files = dict(list(OF_GOOGLE.items())[:width])
        imports = "".join(f'import "google/type/{name}.proto"; ' for name in files)
        fields = "".join(f"google.type.{it[0]} {name} = {at}; " for at, (name, it) in enumerate(files.items(), 4))
        text = f"""syntax = "proto3"; import "part.proto"; {imports}
            enum A {{ UNKNOWN = 0; }} enum B {{ UNKNOWN = 0; KNOWN = 1; }}
            message Event {{ map<string, string> tags = 1; Part part = 2; B b = 3 [(rules).given = true]; {fields}
              message Paid {{ int64 paid = 1; }} message Refunded {{ int64 refunded = 1; }} }}"""
        case = {"topic": "events", "schemas": [part, schema("PROTOBUF.events-value", text, **{"part.proto": 1})]}
        event = {"tags": {"a": "b"}, "part": {"n": -1}, "b": "KNOWN"}
        value, typed = (event | {name: it[at] for name, it in files.items()} for at in (1, -1))
        yield case | {"message": "Event", "value": value, "typed": typed}
        for name in "paid", "refunded":
            yield case | {"message": f"Event.{name.title()}", "value": {name: 5}, "typed": {name: 5}}


def of_json():
    money = schema("money.json", {"type": "number", "multipleOf": 0.01})
    rules = {
        "total": {"$ref": "money.json"},
        "name": {"pattern": r"^(?!\s*$).+"},
        "to": {"pattern": r"^[\w-.]+@[\w-]+$"},
    }
    for width in 1, 2, 3:
        text = {"type": "object", "properties": dict(list(rules.items())[:width])}
        schemas = [money, schema("JSON.bills-value", text, **{"money.json": 1})]
        for total in 19.99, 0.07:
            yield {"topic": "bills", "schemas": schemas, "value": {"total": total, "name": "a", "to": "a.b-c@d"}}


CASES = [
    case | {"kind": kind, "topic": f"{kind}.{case['topic']}"}
    for kind, of_serializer in zip(KINDS, (of_avro, of_protobuf, of_json), strict=True)
    for case in (*of_connect(kind), *of_serializer())
]
