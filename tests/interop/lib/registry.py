"""A small schema registry, which also writes its versions to the topic `_schemas`, and schemas for the tests."""

import http.server
import json
import threading
import urllib.parse
import uuid

from nodes import dlog

_INTEGERS = ["flight", "dep_delay", "arr_delay", "air_time", "distance"]
_TEXTS = ["carrier", "tailnum", "origin", "dest"]
FLIGHT_AVRO = json.dumps(
    {
        "type": "record",
        "name": "Flight",
        "fields": [{"name": "time", "type": {"type": "long", "logicalType": "timestamp-millis"}}]
        + [{"name": name, "type": ["null", "string"]} for name in _TEXTS]
        + [{"name": name, "type": ["null", "long"]} for name in _INTEGERS],
    }
)
FLIGHT_PROTOBUF = (
    'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Flight { google.protobuf.Timestamp time = 1;'
    + "".join(f" optional string {name} = {number};" for number, name in enumerate(_TEXTS, 2))
    + "".join(f" optional sint64 {name} = {number};" for number, name in enumerate(_INTEGERS, 6))
    + " }"
)


def avro(name, **fields):
    """The text of a record with these types."""
    return json.dumps({"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]})


def logical(plain, name, **more):
    return {"type": plain, "logicalType": name, **more}


_AMOUNT = {"name": "total", "aliases": ["amount"], "type": "int"}
_CANCELLED = {"name": "cancelled", "type": "boolean", "default": False}
# The second version renames a field, and adds one.
EVOLVED = {
    "AVRO": [avro("O", amount="int"), json.dumps({"type": "record", "name": "O", "fields": [_AMOUNT, _CANCELLED]})],
    "PROTOBUF": [
        'syntax = "proto3"; message O { int32 amount = 1; }',
        'syntax = "proto3"; message O { int32 total = 1; bool cancelled = 2; }',
    ],
}
UUID = "6f1c2a9e-0000-4000-8000-00000000abcd"
HOURLY = avro(
    "Hourly",
    loc=logical("long", "local-timestamp-millis"),
    tm=logical("int", "time-millis"),
    d=logical("int", "date"),
    id=logical("string", "uuid"),
    b="bytes",
    n=["int", "double"],
    f="float",
    oracle=logical("bytes", "decimal", precision=64, scale=127),
)
HOURS = "".join(
    json.dumps(
        {"loc": f"2024-03-02T{hour:02}:00", "tm": f"{hour:02}:00", "d": "2024-03-02", "id": UUID, "b": "YWJj"}
        | {"n": 10.5 if hour else 9, "f": 1234567936, "oracle": hour + 0.25}
    )
    + "\n"
    for hour in range(24)
).encode()


def registration(subject, number, schema, kind="AVRO", version=1, references=(), **more):
    """The record by which a registry adds a version, as a line for `produce --format json`."""
    key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
    value = {"subject": subject, "version": version, "id": number, "schema": schema, "schemaType": kind}
    value |= {"references": list(references), **more}
    return json.dumps({"key": json.dumps(key), "value": json.dumps(value)}).encode() + b"\n"


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def answer(self, body, status=200):
        if body is None:
            body, status = {"error_code": 40401, "message": "not found"}, 404
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def parts(self):
        path = urllib.parse.urlsplit(self.path).path.removeprefix("/under/a/path")
        return [urllib.parse.unquote(part) for part in path.split("/")[1:]]

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        kind, references = body.get("schemaType") or "AVRO", body.get("references") or ()
        if self.parts()[1] in self.server.frozen:
            return self.answer({"error_code": 409, "message": "it is incompatible"}, 409)
        if self.parts()[2:] != ["versions"]:
            own = [one for one in self.server.versions if one["subject"] == self.parts()[1]]
            return self.answer(next((one for one in own if one["schema"] == body["schema"]), None))
        return self.answer(self.server.register(self.parts()[1], body["schema"], kind, references))

    def do_GET(self):
        registry = self.server
        registry.asked.append(self.path)
        if registry.login not in (None, self.headers["Authorization"]):
            return self.answer({"error_code": 401}, 401)
        if registry.failures:
            return self.answer({"error_code": 500}, registry.failures.pop())
        match self.parts():
            case ["subjects"]:
                return self.answer(list({one["subject"] for one in registry.versions}))
            case ["schemas", "ids" | "guids" as kind, name]:
                found = [one for one in registry.versions if str(one[kind[:-1]]) == name]
                found = [{key: one[key] for key in ("schema", "schemaType", "references")} for one in found]
            case ["subjects", subject, "versions", version]:
                found = [one for one in registry.versions if one["subject"] == subject]
                found = [one for one in found if version in ("latest", str(one["version"]))]
            case _:
                found = []
        return self.answer(found[-1] if found else None)


class Registry(http.server.ThreadingHTTPServer):
    """`login` is the Authorization header that it demands, and `failures` are the statuses of its next answers."""

    def __init__(self, servers, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.servers, self.versions, self.asked, self.login, self.failures = servers, [], [], None, []
        # The subjects that take no further version.
        self.frozen = set()
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()

    def register(self, subject, schema, kind="AVRO", references=()):
        earlier = [one for one in self.versions if one["subject"] == subject]
        if same := [one for one in earlier if one["schema"] == schema]:
            return same[0]
        number, version = len(self.versions) + 1, len(earlier) + 1
        line = registration(subject, number, schema, kind, version, references)
        dlog(self.servers, "produce", "_schemas", "--format", "json", stdin=line)
        self.versions.append(json.loads(json.loads(line)["value"]) | {"guid": str(uuid.uuid4())})
        return self.versions[-1]
