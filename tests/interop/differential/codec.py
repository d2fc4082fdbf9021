"""Encodes requests and decodes answers by the JSON schemas in Kafka's own jar. It shares nothing with dlog."""

import io
import json
import re
import struct
import zipfile
from uuid import UUID

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
NO_ID = UUID(int=0)


def within(version, versions):
    if versions in (None, "none"):
        return False
    ends = [int(end) for end in versions.replace("+", "-32767").split("-")]
    return ends[0] <= version <= ends[-1]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


class Reader(io.BytesIO):
    def take(self, count):
        taken = self.read(count)
        if len(taken) != count:
            raise ValueError(f"{count} bytes are announced, and {len(taken)} are there")
        return taken

    def number(self, form):
        return struct.unpack(f">{form}", self.take(struct.calcsize(f">{form}")))[0]

    def varint(self):
        byte = self.number("B")
        return byte if byte < 128 else byte & 127 | self.varint() << 7


class Schemas:
    def __init__(self, jar):
        with zipfile.ZipFile(jar) as files:
            texts = [files.read(name).decode() for name in files.namelist() if re.match(r"common/message/.*json", name)]
        messages = [json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts]
        self.messages = {message["name"]: message for message in messages}
        requests = [message for message in messages if message["type"] == "request"]
        self.names = {message["apiKey"]: message["name"].removesuffix("Request") for message in requests}

    def encode(self, api, version, correlation, fields):
        """A request without its length. Fields that this version lacks are left out; missing ones get defaults."""
        message = Message(self.messages[f"{api}Request"], version)
        client = b"differential"
        header = struct.pack(">hhih", message.schema["apiKey"], version, correlation, len(client)) + client
        return header + b"\0" * message.flexible + message.write_struct(message.schema["fields"], fields)

    def decode(self, api, version, correlation, data, shown):
        """The fields of an answer, as far as version `shown` has them too."""
        message, reader = Message(self.messages[f"{api}Response"], version, shown), Reader(data)
        if reader.number("i") != correlation:
            raise ValueError(f"the answer to {api} has another correlation id")
        if message.flexible and api != "ApiVersions":
            message.read_struct([], reader)
        fields = message.read_struct(message.schema["fields"], reader)
        if reader.read():
            raise ValueError(f"bytes follow the answer to {api} {version}")
        return fields


class Message:
    """One version of one schema."""

    def __init__(self, schema, version, shown=None):
        self.schema, self.version, self.shown = schema, version, shown
        self.flexible = within(version, schema["flexibleVersions"])
        self.common = {common["name"]: common["fields"] for common in schema.get("commonStructs", [])}

    def present(self, fields):
        return [field for field in fields if within(self.version, field["versions"])]

    def fields_of(self, field, kind):
        return field.get("fields") or self.common[kind]

    def is_nullable(self, field, kind):
        return kind == field["type"] and within(self.version, field.get("nullableVersions"))

    def default(self, field):
        kind, given = field["type"], str(field.get("default", ""))
        if given == "null" or kind == "records":
            return None
        if kind == "bool":
            return given.lower() == "true"
        if kind in NUMBERS:
            return int(given or "0", 0)
        if kind.startswith("[]"):
            return []
        if kind in ("string", "bytes", "uuid"):
            return {"string": given, "bytes": b"", "uuid": NO_ID}[kind]
        return {one["name"]: self.default(one) for one in self.present(self.fields_of(field, kind))}

    def write_struct(self, fields, values):
        if unknown := set(values) - {field["name"] for field in fields}:
            raise KeyError(f"{self.schema['name']} has no {unknown}")
        plain, tagged = [], []
        for field in self.present(fields):
            data = self.write(field, field["type"], values.get(field["name"], self.default(field)))
            if "tag" not in field:
                plain.append(data)
            elif field["name"] in values:
                tagged.append(varint(int(field["tag"])) + varint(len(data)) + data)
        return b"".join(plain + [varint(len(tagged)), *tagged] * self.flexible)

    def write(self, field, kind, value):
        if kind in NUMBERS:
            return struct.pack(f">{NUMBERS[kind]}", value)
        if kind == "uuid":
            return value.bytes
        if kind.startswith("[]"):
            return self.length("i", value) + b"".join(self.write(field, kind[2:], one) for one in value or [])
        if kind == "string":
            value = value.encode() if isinstance(value, str) else value
            return self.length("h", value) + (value or b"")
        if kind in ("bytes", "records"):
            return self.length("i", value) + (value or b"")
        if value is None:
            return b"\xff"
        return b"\1" * self.is_nullable(field, kind) + self.write_struct(self.fields_of(field, kind), value)

    def length(self, form, value):
        count = -1 if value is None else len(value)
        return varint(count + 1) if self.flexible else struct.pack(f">{form}", count)

    def read_struct(self, fields, reader):
        fields = self.present(fields)
        values = {f["name"]: self.default(f) if "tag" in f else self.read(f, f["type"], reader) for f in fields}
        tagged = {int(field["tag"]): field for field in fields if "tag" in field}
        for _ in range(reader.varint() if self.flexible else 0):
            field = tagged[reader.varint()]
            values[field["name"]] = self.read(field, field["type"], Reader(reader.take(reader.varint())))
        return {field["name"]: values[field["name"]] for field in fields if within(self.shown, field["versions"])}

    def read(self, field, kind, reader):
        if kind in NUMBERS:
            return reader.number(NUMBERS[kind])
        if kind == "uuid":
            return UUID(bytes=reader.take(16))
        if not kind.startswith("[]") and kind not in ("string", "bytes", "records"):
            is_null = self.is_nullable(field, kind) and reader.number("b") < 0
            return None if is_null else self.read_struct(self.fields_of(field, kind), reader)
        count = reader.varint() - 1 if self.flexible else reader.number("h" if kind == "string" else "i")
        if count < 0:
            if not self.is_nullable(field, kind):
                raise ValueError(f"{field['name']} is null in {self.schema['name']} {self.version}")
            return None
        if kind.startswith("[]"):
            return [self.read(field, kind[2:], reader) for _ in range(count)]
        return reader.take(count).decode() if kind == "string" else reader.take(count)
