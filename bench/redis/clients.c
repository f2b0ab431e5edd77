/*
 * A Redis load generator that reads and writes random keys, at a given rate or as fast as the server replies:
 *
 *   clients PORT CONNECTIONS PIPELINE KEYS_IN_COMMAND READ_PERCENT VALUE_BYTES KEYS COMMANDS_PER_SECOND SECONDS
 *
 * Keys are named as redis-benchmark names them and must all exist. Each connection has at most one pipeline in flight. A command
 * with one key is GET or SET, and one with more is MGET or MSET. With a rate (0: unlimited), pipelines become due at
 * random times, as from independent clients. Latency counts from the due time, so it includes waiting for a free
 * connection. The loop spins, so it needs its own core, and it detects when it was descheduled.
 *
 * Prints one JSON object: the duration and the time descheduled in seconds, and the count and latencies in
 * microseconds of reads and of writes.
 */

#include <arpa/inet.h>
#include <errno.h>
#include <math.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define PIPELINE_MAX 1000
#define EVENTS_MAX 256
#define KEY_BYTES 16
#define READ_BYTES (1 << 20)
/* A server that is silent for this long is considered hung. */
#define SILENCE_SECONDS_MAX 30
/* A loop iteration longer than this means that the process was descheduled. */
#define TURN_US_MAX 2000

typedef struct {
  int socket;
  /* The pipeline in flight: which commands are reads, how many have been answered, and when it was due. */
  uint8_t reads[PIPELINE_MAX];
  int answered;
  double due_us;
  /* The reply being parsed: elements still expected, bytes to skip, and the current line so far. */
  long parts_left;
  long skip_bytes;
  char line[32];
  int line_bytes;
} client_t;

typedef struct {
  float *times_us;
  size_t count, capacity;
} times_t;

static int pipeline, keys_in_command, read_percent, value_bytes;
static long key_count;
static times_t read_times, write_times;
static char *request, *value;
static uint64_t random_state = 42;

static void fail(const char *what) {
  fprintf(stderr, "%s%s%s\n", what, errno == 0 ? "" : ": ", errno == 0 ? "" : strerror(errno));
  exit(1);
}

static uint64_t next_random(void) {
  random_state ^= random_state << 13;
  random_state ^= random_state >> 7;
  random_state ^= random_state << 17;
  return random_state;
}

static double now_us(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (double)time.tv_sec * 1e6 + (double)time.tv_nsec / 1e3;
}

static void note(times_t *times, double time_us) {
  if (times->count == times->capacity) {
    times->capacity = times->capacity == 0 ? 1 << 20 : times->capacity * 2;
    times->times_us = realloc(times->times_us, times->capacity * sizeof(float));
    if (times->times_us == NULL) fail("out of memory");
  }
  times->times_us[times->count++] = (float)time_us;
}

static char *put_key(char *at) {
  memcpy(at, "$16\r\nkey:", 9);
  uint64_t key = next_random() % (uint64_t)key_count;
  for (int i = KEY_BYTES - 5; i >= 0; i--, key /= 10) at[9 + i] = (char)('0' + key % 10);
  memcpy(at + 5 + KEY_BYTES, "\r\n", 2);
  return at + 7 + KEY_BYTES;
}

static void send_pipeline(client_t *client, double due_us) {
  char *at = request;
  for (int i = 0; i < pipeline; i++) {
    int is_read = (int)(next_random() % 100) < read_percent;
    const char *name = keys_in_command == 1 ? (is_read ? "GET" : "SET") : (is_read ? "MGET" : "MSET");
    client->reads[i] = (uint8_t)is_read;
    at += sprintf(at, "*%d\r\n$%zu\r\n%s\r\n", 1 + keys_in_command * (is_read ? 1 : 2), strlen(name), name);
    for (int k = 0; k < keys_in_command; k++) {
      at = put_key(at);
      if (is_read) continue;
      at += sprintf(at, "$%d\r\n", value_bytes);
      memcpy(at, value, (size_t)value_bytes);
      at += value_bytes;
      *at++ = '\r';
      *at++ = '\n';
    }
  }
  client->answered = 0;
  client->due_us = due_us;
  for (char *from = request; from < at;) {
    ssize_t sent = write(client->socket, from, (size_t)(at - from));
    if (sent < 0) fail("write");
    from += sent;
  }
}

/* Handles a complete line; returns whether it ends a reply. */
static int take_line(client_t *client) {
  client->line[client->line_bytes] = 0;
  client->line_bytes = 0;
  long number = atol(client->line + 1);
  switch (client->line[0]) {
    case '*': client->parts_left += number; break;
    case '$': client->skip_bytes = number < 0 ? 0 : number + 2; break;
    case '+': break;
    default: errno = 0; fail(client->line);
  }
  return --client->parts_left == 0 && client->skip_bytes == 0;
}

static void end_reply(client_t *client, double time_us) {
  note(client->reads[client->answered++] ? &read_times : &write_times, time_us);
  client->parts_left = 1;
}

/* Reads the available input; returns whether the pipeline has all its replies. */
static int receive(client_t *client) {
  static char bytes[READ_BYTES];
  ssize_t count = read(client->socket, bytes, sizeof bytes);
  if (count <= 0) fail("the server closed the connection");
  double time_us = now_us() - client->due_us;
  for (char *at = bytes, *end = bytes + count; at < end;) {
    if (client->skip_bytes > 0) {
      long skipped = client->skip_bytes < end - at ? client->skip_bytes : end - at;
      at += skipped;
      client->skip_bytes -= skipped;
      if (client->skip_bytes == 0 && client->parts_left == 0) end_reply(client, time_us);
      continue;
    }
    char byte = *at++;
    if (byte == '\n') {
      if (take_line(client)) end_reply(client, time_us);
    } else if (byte != '\r' && client->line_bytes < (int)sizeof client->line - 1) {
      client->line[client->line_bytes++] = byte;
    }
  }
  return client->answered == pipeline;
}

static int connect_to(int port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  int client = socket(AF_INET, SOCK_STREAM, 0);
  int on = 1;
  if (client < 0 || connect(client, (struct sockaddr *)&address, sizeof address) != 0) fail("connect");
  setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return client;
}

static int compare_times(const void *a, const void *b) {
  float first = *(const float *)a, second = *(const float *)b;
  return (first > second) - (first < second);
}

static void print_times(const char *name, times_t *times) {
  static const double fractions[] = {0.5, 0.95, 0.99, 0.999, 1};
  static const char *names[] = {"p50", "p95", "p99", "p99.9", "longest"};
  qsort(times->times_us, times->count, sizeof(float), compare_times);
  printf("\"%s\":{\"count\":%zu", name, times->count);
  for (int i = 0; i < 5 && times->count > 0; i++) {
    size_t rank = (size_t)ceil(fractions[i] * (double)times->count) - 1;
    printf(",\"%s\":%.1f", names[i], times->times_us[rank]);
  }
  printf("}");
}

int main(int count, char **words) {
  if (count != 10) fail("usage: see the comment at the top of clients.c");
  int port = atoi(words[1]), client_count = atoi(words[2]);
  pipeline = atoi(words[3]);
  keys_in_command = atoi(words[4]);
  read_percent = atoi(words[5]);
  value_bytes = atoi(words[6]);
  key_count = atol(words[7]);
  double rate = atof(words[8]) / pipeline, seconds = atof(words[9]);
  if (pipeline < 1 || pipeline > PIPELINE_MAX) fail("too many commands in a pipeline");

  request = malloc((size_t)pipeline * (32 + (size_t)keys_in_command * (size_t)(value_bytes + 48)));
  value = malloc((size_t)value_bytes);
  client_t *clients = calloc((size_t)client_count, sizeof(client_t));
  client_t **idle = malloc((size_t)client_count * sizeof(client_t *));
  if (request == NULL || value == NULL || clients == NULL || idle == NULL) fail("out of memory");
  memset(value, 'x', (size_t)value_bytes);
  int events = epoll_create1(0), idle_count = 0;
  for (int i = 0; i < client_count; i++) {
    clients[i].socket = connect_to(port);
    clients[i].parts_left = 1;
    struct epoll_event wanted = {.events = EPOLLIN, .data.ptr = &clients[i]};
    if (epoll_ctl(events, EPOLL_CTL_ADD, clients[i].socket, &wanted) != 0) fail("epoll_ctl");
    idle[idle_count++] = &clients[i];
  }

  double start_us = now_us(), end_us = start_us + seconds * 1e6, due_us = start_us, heard_us = start_us;
  double turn_us = start_us, descheduled_us = 0;
  for (;;) {
    double time_us = now_us();
    if (time_us - turn_us > TURN_US_MAX) descheduled_us += time_us - turn_us;
    turn_us = time_us;
    while (idle_count > 0 && time_us < end_us && (rate == 0 || due_us <= time_us)) {
      send_pipeline(idle[--idle_count], rate == 0 ? now_us() : due_us);
      if (rate > 0) due_us -= log(((double)(next_random() >> 11) + 1) / 9007199254740993.0) / rate * 1e6;
    }
    if (time_us >= end_us && idle_count == client_count) break;
    struct epoll_event ready[EVENTS_MAX];
    int ready_count = epoll_wait(events, ready, EVENTS_MAX, 0);
    /* A kernel thread completes direct writes. If it runs on this core, it would wait a whole tick for the loop. */
    if (ready_count == 0) sched_yield();
    if (ready_count > 0) heard_us = time_us;
    else if (idle_count < client_count && time_us - heard_us > SILENCE_SECONDS_MAX * 1e6) fail("the server stopped replying");
    for (int i = 0; i < ready_count; i++) {
      client_t *client = ready[i].data.ptr;
      if (receive(client)) idle[idle_count++] = client;
    }
  }
  printf("{\"seconds\":%.6f,\"descheduledSeconds\":%.6f,", (now_us() - start_us) / 1e6, descheduled_us / 1e6);
  print_times("reads", &read_times);
  printf(",");
  print_times("writes", &write_times);
  printf("}\n");
  return 0;
}
