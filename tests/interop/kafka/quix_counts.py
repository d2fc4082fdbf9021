"""The worker of long_quix.py: `SERVERS FOLDER`. It counts the clicks of each key, until its input ends."""

import sys
import tempfile
import threading

from quixstreams import Application, State


def count(_value: str, state: State) -> str:
    state.set("count", state.get("count", 0) + 1)
    return str(state.get("count"))


def main(servers: str, folder: str) -> None:
    app = Application(
        servers,
        consumer_group="counter",
        auto_offset_reset="earliest",
        processing_guarantee="exactly-once",
        commit_interval=1,
        # With a new folder, each start restores its state from the changelog.
        state_dir=tempfile.mkdtemp(dir=folder),
    )
    clicks = app.topic("clicks", value_deserializer="str")
    counts = app.topic("counts", value_serializer="str")
    app.dataframe(clicks).apply(count, stateful=True).to_topic(counts)
    threading.Thread(target=lambda: (sys.stdin.read(), app.stop()), daemon=True).start()
    app.run()


if __name__ == "__main__":
    main(*sys.argv[1:])
