// A load by librdkafka on partition 0 of a topic. It prints figures as `dlog bench -o json` does.
//
//   librdkafka produce|consume TOPIC SECONDS WINDOW NAME=VALUE…

#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { RECORD_BYTES = 1024, WAIT_MS = 100, TIMEOUT_MS = 30000 };

static int64_t records, bytes;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void fail(const char *why) {
    fprintf(stderr, "librdkafka: %s\n", why);
    exit(1);
}

static void check(rd_kafka_resp_err_t error) {
    if (error) fail(rd_kafka_err2str(error));
}

static void count(const rd_kafka_message_t *message) {
    check(message->err);
    records++;
    bytes += message->len;
}

static void on_ack(rd_kafka_t *client, const rd_kafka_message_t *message, void *own) { count(message); }

static void on_record(rd_kafka_message_t *message, void *own) { count(message); }

static void produce(rd_kafka_t *client, rd_kafka_topic_t *topic, double until, int window) {
    static char value[RECORD_BYTES];
    for (int at = 0; at < RECORD_BYTES; at++) value[at] = rand();
    for (int64_t sent = 0; now() < until; rd_kafka_poll(client, WAIT_MS)) {
        for (; sent - records < window; sent++) {
            if (rd_kafka_produce(topic, 0, 0, value, RECORD_BYTES, NULL, 0, NULL)) check(rd_kafka_last_error());
        }
    }
    check(rd_kafka_flush(client, TIMEOUT_MS));
}

// Reads once: a second start would wait for the last fetch, which finds nothing.
static void consume(rd_kafka_topic_t *topic, double until, int64_t end) {
    if (rd_kafka_consume_start(topic, 0, 0)) check(rd_kafka_last_error());
    while (records < end && now() < until) {
        if (rd_kafka_consume_callback(topic, 0, WAIT_MS, on_record, NULL) < 0) check(rd_kafka_last_error());
    }
}

int main(int words, char **word) {
    if (words < 5) fail("usage: produce|consume TOPIC SECONDS WINDOW NAME=VALUE…");
    int writes = !strcmp(word[1], "produce");
    char why[512];
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    for (int at = 5; at < words; at++) {
        char *value = word[at], *name = strsep(&value, "=");
        if (rd_kafka_conf_set(settings, name, value, why, sizeof why)) fail(why);
    }
    if (writes) rd_kafka_conf_set_dr_msg_cb(settings, on_ack);
    rd_kafka_t *client = rd_kafka_new(writes ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, settings, why, sizeof why);
    if (!client) fail(why);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, word[2], NULL);
    // This also connects to the leader before the time counts.
    int64_t start, end;
    check(rd_kafka_query_watermark_offsets(client, word[2], 0, &start, &end, TIMEOUT_MS));

    double began = now(), until = began + atof(word[3]);
    if (writes) {
        produce(client, topic, until, atoi(word[4]));
    } else {
        consume(topic, until, end);
    }
    printf("{\"records\":%lld,\"mb_per_s\":%f}\n", (long long)records, bytes / 1e6 / (now() - began));
    return 0;
}
