"""The console shows Avro, Protobuf and JSON Schema as JSON, tells binary keys apart, and lists the schemas."""

import base64
import json

from nodes import Nodes, dlog
from registry import avro, registration
from web import InBrowser, call

SCHEMAS = [
    ("AVRO", avro("Order", item="string")),
    ("PROTOBUF", 'syntax = "proto3"; package shop; message Order { string item = 1; }'),
    ("JSON", "true"),
]


class Decoded(InBrowser):
    def test_rows_show_json_and_are_sent_again_as_bytes(self):
        nodes = Nodes(1)
        self.addCleanup(nodes.stop)
        browser, page = self.browser, f"http://{nodes.servers}/"
        records = f"{page}v1/topics/orders/records"
        dlog(nodes.servers, "topic", "create", "_schemas", "orders")
        for number, (kind, schema) in enumerate(SCHEMAS, 1):
            dlog(
                nodes.servers, "produce", "_schemas", "--format", "json", stdin=registration(kind, number, schema, kind)
            )
            dlog(nodes.servers, "produce", "orders", "--schema", kind, stdin=b'{"item":"tea %d"}' % number)
        for key in (2**53 + 1).to_bytes(8, "big"), (200).to_bytes(8, "big"), b"\xff\x01":
            self.post(records, {"key": {"base64": base64.b64encode(key).decode()}, "value": "\0\0\0\0\tx"})
        tags = ["avro 1", "protobuf 2", "json 3", "not decoded", f"int64{2**53 + 1}", "int64200", "hexff01"]
        self.see(f"{page}#/topics/orders/records", "decoded", *tags, *(f'{{"item":"tea {n}"}}' for n in (1, 2, 3)))
        browser.click("button.record")
        browser.expect("has no schema with the id 9")
        browser.open(f"{page}#/topics/orders/records?columns=/item")
        browser.expect("tea 2")
        browser.open(f"{page}#/topics/orders/records?where=/item=tea")
        browser.expect("None found", "sees only the bytes")
        self.see(
            f"{page}#/topics/orders/records?partition=0&from=1&open=1", "decoded-open", "shop.Order", '"item": "tea 2"'
        )
        browser.press("Show the bytes")
        browser.expect("\\u0002\\u0000")
        browser.press("Send again")
        browser.press("Send")
        browser.expect("offset 6")
        values = [record["value"] for record in call(records)[1]["records"]]
        self.assertEqual(values[6], values[1])

    def test_the_registry_shows_its_subjects_versions_and_texts(self):
        nodes = Nodes(1)
        self.addCleanup(nodes.stop)
        browser, page = self.browser, f"http://{nodes.servers}/"
        self.see(f"{page}#/schemas", "no-schemas", "There are no schemas yet", "dlog schema add")

        def add(subject, text, *flags):
            dlog(nodes.servers, "schema", "add", subject, "-", *flags, stdin=text.encode())

        add("shop/part.proto", 'syntax = "proto3";\n// <b>A part</b>\nmessage Part { int32 n = 1; }')
        add("whole", 'syntax = "proto3"; import "part.proto";', "--reference", "part.proto=shop/part.proto")
        for default in 1, 2**63 - 1:
            field = {"name": "n", "type": "long", "default": default}
            add("orders-value", json.dumps({"type": "record", "name": "Order", "fields": [field]}))
        self.see(f"{page}#/schemas", "schemas", "orders-value", "shop/part.proto", "whole")
        self.see(f"{page}#/schemas/orders-value", "subject", f'"default": {2**63 - 1}', "AVRO", "backward")
        self.see(f"{page}#/schemas/orders-value?version=1", "first-version", '"default": 1')
        browser.open(f"{page}#/schemas/whole")
        browser.expect("PROTOBUF", "shop/part.proto")
        browser.click("td a")
        browser.expect("// <b>A part</b>")
        browser.open(f"{page}#/schemas/none")
        browser.expect("Not found", "there is no subject none", "Show all schemas")
