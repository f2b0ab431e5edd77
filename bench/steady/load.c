/*
 * The load of the steady benchmark, over the Redis protocol on loopback. load.ts runs it.
 *
 *   load fill KEYS fixed|mixed ROUNDS PORT:LAST_SLOT...       writes each key, and then random ones, as fast as it can
 *   load get  KEYS fixed|mixed SECONDS PORT:LAST_SLOT...      reads random keys as fast as it can, and prints their rate
 *   load set  KEYS fixed|mixed SECONDS PORT:LAST_SLOT...      does the same with writes
 *   load run  KEYS fixed|mixed PER_SECOND PORT:LAST_SLOT...   sends 70% GET and 30% SET until its standard input closes
 *
 * A run is an open loop: requests fall due each millisecond whether or not replies have come, and their latency counts
 * from then. Reads and writes have separate connections. Each second it prints a line of JSON with the latencies of that
 * second's replies, as histograms whose bucket N starts at 2^(N/32) microseconds.
 */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <math.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum {
  SERVERS_MAX = 3,
  LANES = 4,
  CONNECTIONS_MAX = SERVERS_MAX * 2 * LANES,
  SLOTS = 16384,
  BUCKETS = 32 * 28,
  KEY_BYTES = 50,
  VALUE_BYTES_MAX = 1000000,
  UNANSWERED_MAX = 1 << 18,
  OUTPUT_BYTES = 1 << 29,
  INPUT_BYTES = 2 * VALUE_BYTES_MAX,
  FILL_IN_FLIGHT = 512,
  SILENCE_US_MAX = 60000000,
};

struct request {
  uint32_t key;
  bool is_write;
  double due_us;
};

struct connection {
  struct request *unanswered;
  size_t asked, answered;
  char *output, *input;
  size_t output_start, output_end, input_end;
};

static struct connection connections[CONNECTIONS_MAX];
/** The sockets of the connections, and then the standard input. */
static struct pollfd polled[CONNECTIONS_MAX + 1];
static int ports[SERVERS_MAX], port_of_slot[SLOTS];
static char random_bytes[2 * VALUE_BYTES_MAX];
static bool has_mixed_sizes;
static long histograms[2][BUCKETS], in_flight, refusals, absent, lane;
static double heard_us;

static void fail(const char *problem) {
  fprintf(stderr, "load: %s\n", problem);
  exit(1);
}

static double now_us(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1e6 + time.tv_nsec / 1e3;
}

/** Mixed sizes lie in five decades from 10 bytes on. */
static int next_value_bytes(void) {
  static const int percent_in_decade[] = {30, 40, 20, 8, 2};
  if (!has_mixed_sizes) return 1000;
  int decade = 0;
  for (long left = lrand48() % 100; left >= percent_in_decade[decade]; decade++) left -= percent_in_decade[decade];
  return (int)pow(10, 1 + decade + drand48());
}

static int slot_of(const char *key) {
  uint16_t crc = 0;
  for (; *key != 0; key++) {
    uint8_t high = (crc >> 8) ^ *key;
    high ^= high >> 4;
    crc = (crc << 8) ^ (high << 12) ^ (high << 5) ^ high;
  }
  return crc % SLOTS;
}

/** A connection opens when it is first needed, because its server may start during the run. */
static struct connection *connection_to(int port, bool is_write) {
  int server = 0;
  while (server < SERVERS_MAX && ports[server] != 0 && ports[server] != port) server++;
  if (server == SERVERS_MAX) fail("too many servers");
  ports[server] = port;
  int index = (2 * server + is_write) * LANES + lane % LANES, on = 1;
  if (polled[index].fd >= 0) return &connections[index];
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  polled[index].fd = socket(AF_INET, SOCK_STREAM, 0);
  if (connect(polled[index].fd, (struct sockaddr *)&address, sizeof address) != 0) fail("cannot connect");
  setsockopt(polled[index].fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  connections[index].unanswered = calloc(UNANSWERED_MAX, sizeof(struct request));
  connections[index].output = malloc(OUTPUT_BYTES);
  connections[index].input = malloc(INPUT_BYTES);
  return &connections[index];
}

static void ask(struct request request) {
  char key[KEY_BYTES + 1];
  snprintf(key, sizeof key, "account:%08x:settings:%024u", request.key * 2654435761u, request.key);
  struct connection *to = connection_to(port_of_slot[slot_of(key)], request.is_write);
  if (to->asked - to->answered == UNANSWERED_MAX || to->output_end > OUTPUT_BYTES - INPUT_BYTES) fail("the server cannot keep up");
  char *end = to->output + to->output_end;
  end += sprintf(end, "*%s\r\n$%d\r\n%s\r\n", request.is_write ? "3\r\n$3\r\nSET" : "2\r\n$3\r\nGET", KEY_BYTES, key);
  if (request.is_write) {
    int bytes = next_value_bytes();
    end += sprintf(end, "$%d\r\n", bytes);
    end = stpcpy(mempcpy(end, random_bytes + lrand48() % VALUE_BYTES_MAX, bytes), "\r\n");
  }
  to->output_end = end - to->output;
  to->unanswered[to->asked++ % UNANSWERED_MAX] = request;
  in_flight++;
}

/** A request that is redirected or refused is sent again, and keeps its due time. */
static void take_reply(struct connection *from, const char *line) {
  struct request request = from->unanswered[from->answered++ % UNANSWERED_MAX];
  in_flight--;
  if (line[0] == '-') {
    int slot, port;
    if (sscanf(line, "-MOVED %d 127.0.0.1:%d", &slot, &port) == 2) port_of_slot[slot % SLOTS] = port;
    else if (strncmp(line, "-TRYAGAIN", 9) == 0 || strncmp(line, "-CLUSTERDOWN", 12) == 0) refusals++;
    else fail(line);
    if (heard_us - request.due_us > SILENCE_US_MAX) fail(line);
    ask(request);
    return;
  }
  absent += line[1] == '-';
  histograms[request.is_write][(int)fmin(32 * log2(fmax(heard_us - request.due_us, 1)), BUCKETS - 1)]++;
}

static void read_replies(struct connection *from, int fd) {
  ssize_t count = read(fd, from->input + from->input_end, INPUT_BYTES - from->input_end);
  if (count <= 0) fail("the server closed a connection");
  heard_us = now_us();
  char *start = from->input, *end = start + from->input_end + count;
  for (char *newline; (newline = memchr(start, '\n', end - start)) != NULL;) {
    long body_bytes = start[0] == '$' && start[1] != '-' ? atol(start + 1) + 2 : 0;
    if (body_bytes >= end - newline) break;
    *newline = 0;
    take_reply(from, start);
    start = newline + 1 + body_bytes;
  }
  from->input_end = end - start;
  memmove(from->input, start, from->input_end);
}

/** Sends what the sockets take, and waits at most `wait_us` for replies. */
static void exchange(double wait_us) {
  for (int i = 0; i < CONNECTIONS_MAX; i++) {
    struct connection *to = &connections[i];
    size_t unsent = to->output_end - to->output_start;
    ssize_t sent = unsent == 0 ? 0 : send(polled[i].fd, to->output + to->output_start, unsent, MSG_DONTWAIT);
    if (sent > 0) to->output_start += sent;
    if (to->output_start == to->output_end) to->output_start = to->output_end = 0;
    polled[i].events = to->output_end > 0 ? POLLIN | POLLOUT : POLLIN;
  }
  struct timespec wait = {.tv_nsec = (long)(1000 * fmax(wait_us, 0))};
  ppoll(polled, CONNECTIONS_MAX + 1, &wait, NULL);
  for (int i = 0; i < CONNECTIONS_MAX; i++) {
    if (polled[i].revents & (POLLIN | POLLHUP)) read_replies(&connections[i], polled[i].fd);
  }
  if (now_us() - heard_us > SILENCE_US_MAX) fail("the server stopped replying");
}

static void print_second(void) {
  for (int is_write = 0; is_write < 2; is_write++) {
    printf(is_write ? "],\"writes\":[" : "{\"reads\":[");
    for (int bucket = 0; bucket < BUCKETS; bucket++) printf(bucket > 0 ? ",%ld" : "%ld", histograms[is_write][bucket]);
  }
  printf("],\"refusals\":%ld,\"absent\":%ld}\n", refusals, absent);
  fflush(stdout);
  memset(histograms, 0, sizeof histograms);
  refusals = absent = 0;
}

static void fill(long keys, long rounds) {
  for (long next = 0; next < keys * rounds || in_flight > 0; lane++) {
    for (; next < keys * rounds && in_flight < FILL_IN_FLIGHT; next++) {
      ask((struct request){.key = next < keys ? next : lrand48() % keys, .is_write = true, .due_us = heard_us});
    }
    exchange(1000);
  }
}

static void saturate(long keys, long seconds, bool is_write) {
  double started_us = now_us();
  long asked = 0;
  for (; heard_us < started_us + 1e6 * seconds; lane++) {
    for (; in_flight < FILL_IN_FLIGHT; asked++) {
      ask((struct request){.key = lrand48() % keys, .is_write = is_write, .due_us = heard_us});
    }
    exchange(1000);
  }
  while (in_flight > 0) exchange(1000);
  if (absent > 0) fail("a read found no key");
  printf("%f\n", asked * 1e6 / (heard_us - started_us));
}

static void run(long keys, long per_second) {
  polled[CONNECTIONS_MAX] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
  prctl(PR_SET_TIMERSLACK, 1);
  double due_us = now_us();
  for (long ms = 1, asked = 0; polled[CONNECTIONS_MAX].revents == 0; ms++, lane++) {
    for (; asked * 1000 < ms * per_second; asked++) {
      // A fifth of the requests go to a hundredth of the keys.
      double rank = drand48();
      ask((struct request){.key = keys * rank * rank * rank, .is_write = lrand48() % 10 < 3, .due_us = due_us});
    }
    due_us += 1000;
    do exchange(due_us - now_us());
    while (now_us() < due_us);
    if (ms % 1000 == 0) print_second();
  }
  polled[CONNECTIONS_MAX].fd = -1;
  while (in_flight > 0) exchange(1000);
  print_second();
}

int main(int count, char **words) {
  if (count < 6) fail("usage: see the comment at the top of load.c");
  for (int word = 5, slot = 0, port, last; word < count && sscanf(words[word], "%d:%d", &port, &last) == 2; word++) {
    while (slot <= last && slot < SLOTS) port_of_slot[slot++] = port;
  }
  for (int i = 0; i <= CONNECTIONS_MAX; i++) polled[i].fd = -1;
  // Runs on one store must not repeat each other's keys.
  srand48(getpid());
  for (size_t i = 0; i < sizeof random_bytes; i++) random_bytes[i] = (char)lrand48();
  has_mixed_sizes = strcmp(words[3], "mixed") == 0;
  heard_us = now_us();
  long keys = atol(words[2]), amount = atol(words[4]);
  if (strcmp(words[1], "fill") == 0) fill(keys, amount);
  else if (strcmp(words[1], "run") == 0) run(keys, amount);
  else saturate(keys, amount, strcmp(words[1], "set") == 0);
  return 0;
}
