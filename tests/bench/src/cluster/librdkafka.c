// A load by librdkafka, for dlog and Kafka alike. It prints figures as `dlog bench -o json` does.
//
//   librdkafka produce|consume TOPIC SECONDS WINDOW NAME=VALUE…
//
// WINDOW is the number of records that a producer keeps in flight. The names are librdkafka's
// settings, and two more: `producers`, and `warm.up` for the seconds before the time counts.

#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { RECORD_BYTES = 1024, WAIT_MS = 100, TIMEOUT_MS = 60000, LATENCY_US_MAX = 1000000 };

typedef struct {
    pthread_t thread;
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    int in_flight;
    int64_t last_ack, longest_pause;
} Client;

static int window;
static char value[RECORD_BYTES];
static pthread_barrier_t connected;
// The time that counts, in microseconds.
static _Atomic int64_t from = INT64_MAX, until = INT64_MAX;
// How many records were acked after each number of microseconds.
static atomic_int latencies[LATENCY_US_MAX + 1];

static int64_t microseconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static int64_t now(void) { return microseconds(CLOCK_MONOTONIC); }

static int64_t cpu_time(void) { return microseconds(CLOCK_PROCESS_CPUTIME_ID); }

static void sleep_until(int64_t at) {
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){at / 1000000, at % 1000000 * 1000}, NULL);
}

static void fail(const char *why) {
    fprintf(stderr, "librdkafka: %s\n", why);
    exit(1);
}

static void check(rd_kafka_resp_err_t error) {
    if (error) fail(rd_kafka_err2str(error));
}

static void open_client(Client *own, rd_kafka_type_t type, const rd_kafka_conf_t *settings, const char *topic) {
    char why[512];
    rd_kafka_conf_t *copy = rd_kafka_conf_dup(settings);
    rd_kafka_conf_set_opaque(copy, own);
    if (!(own->client = rd_kafka_new(type, copy, why, sizeof why))) fail(why);
    own->topic = rd_kafka_topic_new(own->client, topic, NULL);
}

// This also connects, sooner than librdkafka would by itself.
static int count_partitions(Client *own) {
    const rd_kafka_metadata_t *metadata;
    check(rd_kafka_metadata(own->client, 0, own->topic, &metadata, TIMEOUT_MS));
    check(metadata->topics[0].err);
    return metadata->topics[0].partition_cnt;
}

static void print_rates(int64_t records, double time, double cpu) {
    printf("{\"records\":%lld,\"records_per_s\":%f,\"mb_per_s\":%f,\"client_cores\":%f", (long long)records,
           records * 1e6 / time, records * RECORD_BYTES / time, cpu / time);
}

static void on_ack(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    check(message->err);
    Client *own = opaque;
    int64_t at = now(), latency = at - (intptr_t)message->_private;
    if (at >= from && at < until) latencies[latency < LATENCY_US_MAX ? latency : LATENCY_US_MAX]++;
    if (own->last_ack >= from && at - own->last_ack > own->longest_pause) own->longest_pause = at - own->last_ack;
    own->last_ack = at;
    own->in_flight--;
}

static void send_record(Client *own) {
    void *sent_at = (void *)(intptr_t)now();
    if (rd_kafka_produce(own->topic, RD_KAFKA_PARTITION_UA, 0, value, RECORD_BYTES, NULL, 0, sent_at)) {
        check(rd_kafka_last_error());
    }
    own->in_flight++;
}

static void *run_producer(void *opaque) {
    Client *own = opaque;
    count_partitions(own);
    send_record(own);
    check(rd_kafka_flush(own->client, TIMEOUT_MS));
    pthread_barrier_wait(&connected);
    for (; now() < until; rd_kafka_poll(own->client, WAIT_MS)) {
        while (own->in_flight < window) send_record(own);
    }
    check(rd_kafka_flush(own->client, TIMEOUT_MS));
    return NULL;
}

static double latency_ms(int64_t rank) {
    int latency = 0;
    while ((rank -= latencies[latency]) >= 0 && latency < LATENCY_US_MAX) latency++;
    return latency / 1e3;
}

static void produce(rd_kafka_conf_t *settings, const char *topic, int producers, double warm_up, double seconds) {
    for (int at = 0; at < RECORD_BYTES; at++) value[at] = rand();
    rd_kafka_conf_set_dr_msg_cb(settings, on_ack);
    Client *clients = calloc(producers, sizeof(Client));
    pthread_barrier_init(&connected, NULL, producers + 1);
    for (Client *own = clients; own < clients + producers; own++) {
        open_client(own, RD_KAFKA_PRODUCER, settings, topic);
        if (pthread_create(&own->thread, NULL, run_producer, own)) fail("can't start a thread");
    }
    pthread_barrier_wait(&connected);
    from = now() + warm_up * 1e6;
    until = from + seconds * 1e6;
    sleep_until(from);
    int64_t cpu = -cpu_time(), records = 0, pause = 0;
    sleep_until(until);
    cpu += cpu_time();
    for (Client *own = clients; own < clients + producers; own++) {
        pthread_join(own->thread, NULL);
        if (own->longest_pause > pause) pause = own->longest_pause;
    }
    for (int latency = 0; latency <= LATENCY_US_MAX; latency++) records += latencies[latency];
    print_rates(records, until - from, cpu);
    printf(",\"p50_ms\":%f,\"p99_ms\":%f,\"longest_pause_s\":%f}\n", latency_ms(records / 2),
           latency_ms(records * 99 / 100), pause / 1e6);
}

static void on_record(rd_kafka_message_t *message, void *records) {
    check(message->err);
    if (!(*(int64_t *)records)++) from = now();
}

// Reads all partitions once. The time counts from the first record.
static void consume(rd_kafka_conf_t *settings, const char *topic, double seconds) {
    Client own;
    open_client(&own, RD_KAFKA_CONSUMER, settings, topic);
    int partitions = count_partitions(&own);
    int64_t records = 0, stored = 0, start, end;
    for (int partition = 0; partition < partitions; partition++, stored += end) {
        check(rd_kafka_query_watermark_offsets(own.client, topic, partition, &start, &end, TIMEOUT_MS));
    }
    int64_t cpu = cpu_time();
    rd_kafka_queue_t *queue = rd_kafka_queue_new(own.client);
    for (int partition = 0; partition < partitions; partition++) {
        if (rd_kafka_consume_start_queue(own.topic, partition, 0, queue)) check(rd_kafka_last_error());
    }
    while (records < stored && now() - from < seconds * 1e6) {
        if (rd_kafka_consume_callback_queue(queue, WAIT_MS, on_record, &records) < 0) check(rd_kafka_last_error());
    }
    print_rates(records, now() - from, cpu_time() - cpu);
    puts("}");
}

int main(int words, char **word) {
    if (words < 5) fail("usage: produce|consume TOPIC SECONDS WINDOW NAME=VALUE…");
    window = atoi(word[4]);
    int producers = 1;
    double warm_up = 0, seconds = atof(word[3]);
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    for (int at = 5; at < words; at++) {
        char why[512], *text = word[at], *name = strsep(&text, "=");
        if (!text) fail("a setting is NAME=VALUE");
        else if (!strcmp(name, "producers")) producers = atoi(text);
        else if (!strcmp(name, "warm.up")) warm_up = atof(text);
        else if (rd_kafka_conf_set(settings, name, text, why, sizeof why)) fail(why);
    }
    if (!strcmp(word[1], "produce")) produce(settings, word[2], producers, warm_up, seconds);
    else consume(settings, word[2], seconds);
    return 0;
}
