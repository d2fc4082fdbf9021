"""The kafka-python in a folder, with the arguments and lines of JavaClient.java after that folder.

One process can't have two versions of the library.
"""

import sys


def record(line):
    time, key, value, *headers = line.rstrip(b"\n").split(b"\t")
    pairs = [header.partition(b"=") for header in headers]
    return key, value, [(name.decode(), text) for name, _, text in pairs], int(time)


def main(folder, verb, topic, *words):
    sys.path.insert(0, folder)
    import kafka_clients

    assert kafka_clients.kafka.__file__.startswith(folder), f"no kafka-python in {folder}"
    settings = dict(word.split("=", 1) for word in words if "=" in word)
    client = kafka_clients.Python(settings["bootstrap.servers"])
    if verb == "write":
        options = {"enable_idempotence": settings["enable.idempotence"] == "true"}
        records = map(record, sys.stdin.buffer)
        for error in client.write(topic, records, settings["compression.type"], settings["acks"], **options):
            print(error)
        return
    start, count = words[:2]
    if not start.isalpha():
        start = (int(start[1:]),) if start.startswith("@") else int(start)
    for offset, key, value, headers in client.read(topic, start, int(count)):
        print(offset, key.decode(), value.decode(), *(f"{name}={text.decode()}" for name, text in headers), sep="\t")


if __name__ == "__main__":
    main(*sys.argv[1:])
