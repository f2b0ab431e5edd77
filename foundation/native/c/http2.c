/**
 * The server's side of HTTP/2 between memory buffers, on Node's own nghttp2. It does no socket I/O and never calls JavaScript:
 * a receive or a send lists its events in the caller's array. src/http2.ts describes the functions and events.
 *
 * Invariants:
 * 1. No payload is stored here. Received data is reported as a span of the input. Data to send is only a count, and the output
 *    has a gap for the caller to fill.
 * 2. The only allocation of a session, besides nghttp2's, is its `struct session`. A stream has none.
 * 3. The caller's memory is used only during a call, and every store into it is checked against its size.
 * 4. After a failure, a session can only be closed. It belongs to one thread, and is freed when that thread exits.
 */

#include "arguments.h"
#include "functions.h"
#include "nghttp2.h"

#include <stdlib.h>
#include <string.h>

enum event { HEADERS, PART_OF_HEADERS, DATA, END, GAP, FINISHED, CLOSED, INVALID_FRAME, PING_ACK, GOAWAY };
enum outcome { DONE, MORE, OVER, FAILED };
enum limit {
  STREAMS_MAX,
  STREAM_WINDOW,
  CONNECTION_WINDOW,
  RESETS_BURST,
  RESETS_RATE,
  HEADERS_MAX,
  HEADER_BYTES_MAX,
  LIMIT_COUNT,
};

#define EVENT_WORDS 4
#define FRAME_HEADER_BYTES 9
/** The largest frame that nghttp2 sends. */
#define FRAME_BYTES_MAX (FRAME_HEADER_BYTES + 16384)
/** nghttp2 allows 64 KiB of Huffman code for a name and for a value, and five bits of it can stand for a byte. */
#define FIELD_BYTES_MAX (2 * (65536 * 8 / 5 + 2))
/** What HTTP/2 adds to the size of each field of a list. */
#define FIELD_OVERHEAD_BYTES 32
#define CONTINUATIONS_MAX 8
#define SENT_FIELDS_MAX 16

/** The caller's memory, during a receive or a send. `bytes` takes the text of headers in one, and frames in the other. */
struct batch {
  const uint8_t *input;
  int32_t *events;
  size_t event_count;
  size_t event_count_max;
  struct bytes bytes;
  size_t used;
  /** Where the unreported text of the current header block starts. */
  size_t block_start;
  bool is_paused;
};

struct session {
  struct h2_session *library;
  struct batch *batch;
  uint32_t headers_max;
  uint32_t header_bytes_max;
  /** The header block that is being received. It may span calls. */
  struct {
    int32_t stream;
    size_t count;
    size_t bytes;
  } block;
  bool has_failed;
};

/** A session's number is an index into this table, so an invalid one is an argument error and not a wild pointer. */
static _Thread_local struct {
  struct session **slots;
  uint32_t capacity;
  uint32_t open_count;
  /** No slot below this one is free. */
  uint32_t first_free;
} sessions;

/* Callbacks of nghttp2. */

static int report(struct session *session, enum event kind, int32_t stream, size_t first, size_t second) {
  struct batch *batch = session->batch;
  if (batch == NULL || batch->event_count == batch->event_count_max) return H2_CALLBACK_FAILED;
  // The first event's place holds the summary.
  int32_t *event = batch->events + EVENT_WORDS * ++batch->event_count;
  event[0] = kind;
  event[1] = stream;
  event[2] = (int32_t)first;
  event[3] = (int32_t)second;
  return 0;
}

static size_t room_of(const struct batch *batch) { return batch->bytes.length - batch->used; }

static int report_text(struct session *session, enum event kind) {
  struct batch *batch = session->batch;
  size_t start = batch->block_start;
  batch->block_start = batch->used;
  return report(session, kind, session->block.stream, start, batch->used);
}

static int on_begin_headers(struct h2_session *library, const struct h2_frame *frame, void *context) {
  (void)library;
  struct session *session = context;
  // This drops the text of a block that was refused.
  session->batch->used = session->batch->block_start;
  session->block.stream = frame->stream;
  session->block.count = 0;
  session->block.bytes = 0;
  return 0;
}

static void append_text(struct batch *batch, const uint8_t *text, size_t length) {
  memcpy(batch->bytes.data + batch->used, text, length);
  batch->bytes.data[batch->used + length] = 0;
  batch->used += length + 1;
}

static int on_field(struct h2_session *library, const struct h2_frame *frame, const uint8_t *name, size_t name_length,
                    const uint8_t *value, size_t value_length, uint8_t flags, void *context) {
  (void)flags;
  struct session *session = context;
  struct batch *batch = session->batch;
  session->block.bytes += name_length + value_length + FIELD_OVERHEAD_BYTES;
  // One byte of HPACK can stand for a field of 4 KiB, so these limits cannot wait for the end of the block.
  if (++session->block.count > session->headers_max || session->block.bytes > session->header_bytes_max) {
    int result = nghttp2.submit_rst_stream(library, 0, frame->stream, H2_ENHANCE_YOUR_CALM);
    return result == 0 ? H2_SKIP_STREAM : H2_CALLBACK_FAILED;
  }
  if (name_length + value_length + 2 > room_of(batch)) return H2_CALLBACK_FAILED;
  append_text(batch, name, name_length);
  append_text(batch, value, value_length);
  batch->is_paused = room_of(batch) < FIELD_BYTES_MAX;
  return batch->is_paused ? H2_PAUSE : 0;
}

/** Drops a field with invalid characters, as Node does. Without this callback, nghttp2 would reset the stream. */
static int on_invalid_field(struct h2_session *library, const struct h2_frame *frame, const uint8_t *name,
                            size_t name_length, const uint8_t *value, size_t value_length, uint8_t flags, void *context) {
  (void)library, (void)frame, (void)name, (void)name_length, (void)value, (void)value_length, (void)flags, (void)context;
  return 0;
}

static int on_data(struct h2_session *library, uint8_t flags, int32_t stream, const uint8_t *data, size_t length,
                   void *context) {
  (void)flags;
  struct session *session = context;
  // Only the stream's window waits for the reader, or one slow call would stop the others.
  if (nghttp2.session_consume_connection(library, length) != 0) return H2_CALLBACK_FAILED;
  size_t start = (size_t)(data - session->batch->input);
  return report(session, DATA, stream, start, start + length);
}

static int on_frame(struct h2_session *library, const struct h2_frame *frame, void *context) {
  (void)library;
  struct session *session = context;
  switch (frame->type) {
    case H2_HEADERS:
      if (report_text(session, HEADERS) != 0) return H2_CALLBACK_FAILED;
      return frame->flags & H2_END_STREAM ? report(session, END, frame->stream, 0, 0) : 0;
    case H2_DATA:
      if (frame->flags & H2_END_STREAM) return report(session, END, frame->stream, 0, 0);
      return frame->length == 0 ? report(session, INVALID_FRAME, frame->stream, 0, 0) : 0;
    case H2_PING: return frame->flags & H2_ACK ? report(session, PING_ACK, 0, 0, 0) : 0;
    case H2_GOAWAY: return report(session, GOAWAY, 0, ((const struct h2_goaway *)frame)->code, 0);
    default: return 0;
  }
}

static int on_invalid_frame(struct h2_session *library, const struct h2_frame *frame, int error, void *context) {
  (void)library, (void)error;
  return report(context, INVALID_FRAME, frame->stream, 0, 0);
}

static int on_frame_sent(struct h2_session *library, const struct h2_frame *frame, void *context) {
  (void)library;
  bool is_last = frame->type == H2_HEADERS && (frame->flags & H2_END_STREAM);
  return is_last ? report(context, FINISHED, frame->stream, 0, 0) : 0;
}

static int on_close(struct h2_session *library, int32_t stream, uint32_t code, void *context) {
  (void)library;
  return report(context, CLOSED, stream, code, 0);
}

/** The bytes that a stream has offered and not sent. The count is kept in the place of a pointer. */
static size_t offered_bytes(struct h2_session *library, int32_t stream) {
  return (uintptr_t)nghttp2.session_get_stream_user_data(library, stream);
}

static int set_offered_bytes(struct h2_session *library, int32_t stream, size_t count) {
  return nghttp2.session_set_stream_user_data(library, stream, (void *)(uintptr_t)count);
}

static ptrdiff_t size_data(struct h2_session *library, int32_t stream, uint8_t *into, size_t room, uint32_t *flags,
                           void *source, void *context) {
  (void)into, (void)source, (void)context;
  size_t offered = offered_bytes(library, stream);
  *flags |= offered <= room ? H2_DATA_NO_COPY | H2_DATA_EOF : H2_DATA_NO_COPY;
  return (ptrdiff_t)(offered <= room ? offered : room);
}

/** Most events stay free, because sending one GOAWAY can close every stream. */
static bool can_send_frame(const struct batch *batch) {
  return room_of(batch) >= FRAME_BYTES_MAX && batch->event_count < batch->event_count_max / 4;
}

static int send_data(struct h2_session *library, struct h2_frame *frame, const uint8_t *header, size_t length,
                     void *source, void *context) {
  (void)source;
  struct session *session = context;
  struct batch *batch = session->batch;
  size_t offered = offered_bytes(library, frame->stream);
  if (length > offered || FRAME_HEADER_BYTES + length > room_of(batch)) return H2_CALLBACK_FAILED;
  set_offered_bytes(library, frame->stream, offered - length);
  memcpy(batch->bytes.data + batch->used, header, FRAME_HEADER_BYTES);
  batch->used += FRAME_HEADER_BYTES + length;
  if (report(session, GAP, frame->stream, batch->used - length, batch->used) != 0) return H2_CALLBACK_FAILED;
  return can_send_frame(batch) ? 0 : H2_PAUSE;
}

/* Sessions. */

static bool start_library(struct session *session, const int32_t *limits) {
  struct h2_callbacks *callbacks = NULL;
  struct h2_options *options = NULL;
  bool is_made = nghttp2.session_callbacks_new(&callbacks) == 0 && nghttp2.option_new(&options) == 0;
  if (is_made) {
    nghttp2.session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2.session_callbacks_set_on_header_callback(callbacks, on_field);
    nghttp2.session_callbacks_set_on_invalid_header_callback(callbacks, on_invalid_field);
    nghttp2.session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2.session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2.session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_invalid_frame);
    nghttp2.session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
    nghttp2.session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    nghttp2.session_callbacks_set_send_data_callback(callbacks, send_data);
    nghttp2.option_set_no_auto_window_update(options, 1);
    nghttp2.option_set_no_closed_streams(options, 1);
    nghttp2.option_set_max_continuations(options, CONTINUATIONS_MAX);
    nghttp2.option_set_stream_reset_rate_limit(options, (uint64_t)limits[RESETS_BURST], (uint64_t)limits[RESETS_RATE]);
    is_made = nghttp2.session_server_new2(&session->library, callbacks, session, options) == 0;
  }
  nghttp2.session_callbacks_del(callbacks);
  nghttp2.option_del(options);
  if (!is_made) return false;
  session->headers_max = (uint32_t)limits[HEADERS_MAX];
  session->header_bytes_max = (uint32_t)limits[HEADER_BYTES_MAX];
  const struct h2_setting settings[] = {
      {H2_MAX_CONCURRENT_STREAMS, (uint32_t)limits[STREAMS_MAX]},
      {H2_INITIAL_WINDOW_SIZE, (uint32_t)limits[STREAM_WINDOW]},
  };
  session->has_failed = nghttp2.submit_settings(session->library, 0, settings, sizeof settings / sizeof *settings) != 0 ||
                        nghttp2.session_set_local_window_size(session->library, 0, 0, limits[CONNECTION_WINDOW]) != 0;
  return true;
}

static void free_session(uint32_t slot) {
  nghttp2.session_del(sessions.slots[slot]->library);
  free(sessions.slots[slot]);
  sessions.slots[slot] = NULL;
  sessions.open_count--;
  if (slot < sessions.first_free) sessions.first_free = slot;
}

static void free_sessions(void *unused) {
  (void)unused;
  for (uint32_t slot = 0; slot < sessions.capacity; slot++) {
    if (sessions.slots[slot] != NULL) free_session(slot);
  }
  free(sessions.slots);
  memset(&sessions, 0, sizeof sessions);
}

/** Moves `first_free` to a free slot. Returns false if out of memory. */
static bool find_slot(napi_env env) {
  while (sessions.first_free < sessions.capacity && sessions.slots[sessions.first_free] != NULL) sessions.first_free++;
  if (sessions.first_free < sessions.capacity) return true;
  uint32_t capacity = sessions.capacity == 0 ? 64 : 2 * sessions.capacity;
  struct session **slots = realloc(sessions.slots, capacity * sizeof *slots);
  if (slots == NULL) return false;
  if (sessions.capacity == 0) napi_add_env_cleanup_hook(env, free_sessions, NULL);
  memset(slots + sessions.capacity, 0, (capacity - sessions.capacity) * sizeof *slots);
  sessions.slots = slots;
  sessions.capacity = capacity;
  return true;
}

/* Arguments. */

static bool read_slot(napi_env env, napi_value value, uint32_t *out) {
  int64_t slot;
  if (!read_integer(env, value, "session", UINT32_MAX, &slot)) return false;
  *out = (uint32_t)slot;
  if (*out < sessions.capacity && sessions.slots[*out] != NULL) return true;
  throw_argument(env, "session", "an open session");
  return false;
}

/** Reads the arguments, of which the first is a session. Returns NULL if it has thrown. */
static struct session *read_call(napi_env env, napi_callback_info info, size_t count, napi_value *values) {
  uint32_t slot;
  return read_arguments(env, info, count, values) && read_slot(env, values[0], &slot) ? sessions.slots[slot] : NULL;
}

static bool read_word(napi_env env, napi_value value, const char *name, int32_t *out) {
  int64_t number;
  if (!read_integer(env, value, name, INT32_MAX, &number)) return false;
  *out = (int32_t)number;
  return true;
}

static bool read_words(napi_env env, napi_value value, const char *name, size_t count_min, int32_t **words,
                       size_t *count) {
  napi_typedarray_type type;
  void *data;
  if (napi_get_typedarray_info(env, value, &type, count, &data, NULL, NULL) == napi_ok && type == napi_int32_array &&
      *count >= count_min) {
    *words = data;
    return true;
  }
  throw_argument(env, name, "a long enough Int32Array");
  return false;
}

static bool read_batch(napi_env env, napi_value bytes, napi_value events, size_t bytes_min, struct batch *batch) {
  size_t words;
  if (!read_bytes(env, bytes, "bytes", &batch->bytes)) return false;
  if (!read_words(env, events, "events", 8 * EVENT_WORDS, &batch->events, &words)) return false;
  batch->event_count_max = words / EVENT_WORDS - 1;
  if (batch->bytes.length >= bytes_min && batch->bytes.length <= INT32_MAX) return true;
  throw_argument(env, "bytes", "large enough, and under 2 GiB");
  return false;
}

static napi_value end_batch(napi_env env, struct session *session, size_t position, enum outcome outcome) {
  session->batch->events[0] = (int32_t)session->batch->event_count;
  session->batch->events[1] = (int32_t)position;
  session->batch = NULL;
  return number_value(env, session->has_failed ? FAILED : outcome);
}

/** Other errors mean that the stream has closed, which an event reports. */
static napi_value note_result(struct session *session, int result) {
  if (result <= H2_FATAL) session->has_failed = true;
  return NULL;
}

/* The exported functions. */

static napi_value open_session(napi_env env, napi_callback_info info) {
  napi_value value;
  int32_t *limits;
  size_t count;
  if (!read_arguments(env, info, 1, &value) || !read_words(env, value, "limits", LIMIT_COUNT, &limits, &count)) return NULL;
  struct session *session = find_slot(env) ? calloc(1, sizeof *session) : NULL;
  if (session == NULL || !start_library(session, limits)) {
    free(session);
    return number_value(env, -1);
  }
  sessions.slots[sessions.first_free] = session;
  sessions.open_count++;
  return number_value(env, sessions.first_free);
}

static napi_value close_session(napi_env env, napi_callback_info info) {
  napi_value value;
  uint32_t slot;
  if (read_arguments(env, info, 1, &value) && read_slot(env, value, &slot)) free_session(slot);
  return NULL;
}

static napi_value count_sessions(napi_env env, napi_callback_info info) {
  (void)info;
  return number_value(env, sessions.open_count);
}

static napi_value receive(napi_env env, napi_callback_info info) {
  napi_value values[6];
  struct bytes input;
  struct batch batch = {0};
  size_t start, length;
  struct session *session = read_call(env, info, 6, values);
  if (session == NULL || !read_bytes(env, values[1], "input", &input)) return NULL;
  if (input.length > INT32_MAX) input.length = INT32_MAX;
  if (!read_span(env, values[2], values[3], &input, &start, &length)) return NULL;
  if (!read_batch(env, values[4], values[5], FIELD_BYTES_MAX, &batch)) return NULL;
  batch.input = input.data;
  session->batch = &batch;
  const uint8_t *from = length == 0 ? NULL : input.data + start;
  ptrdiff_t taken = session->has_failed ? -1 : nghttp2.session_mem_recv2(session->library, from, length);
  if (taken < 0 || (batch.used > batch.block_start && report_text(session, PART_OF_HEADERS) != 0)) {
    session->has_failed = true;
    taken = 0;
  }
  return end_batch(env, session, start + (size_t)taken, batch.is_paused ? MORE : DONE);
}

static napi_value send_frames(napi_env env, napi_callback_info info) {
  napi_value values[4];
  struct batch batch = {0};
  int64_t start;
  struct session *session = read_call(env, info, 4, values);
  if (session == NULL || !read_batch(env, values[2], values[3], FRAME_BYTES_MAX, &batch)) return NULL;
  if (!read_integer(env, values[1], "start", (double)batch.bytes.length, &start)) return NULL;
  batch.used = (size_t)start;
  session->batch = &batch;
  while (!session->has_failed && can_send_frame(&batch)) {
    const uint8_t *frame;
    ptrdiff_t length = nghttp2.session_mem_send2(session->library, &frame);
    if (length == 0) break;
    session->has_failed = length < 0 || (size_t)length > room_of(&batch);
    if (session->has_failed) break;
    memcpy(batch.bytes.data + batch.used, frame, (size_t)length);
    batch.used += (size_t)length;
  }
  if (session->has_failed || !can_send_frame(&batch)) return end_batch(env, session, batch.used, MORE);
  bool is_wanted = nghttp2.session_want_read(session->library) || nghttp2.session_want_write(session->library);
  return end_batch(env, session, batch.used, is_wanted ? DONE : OVER);
}

/** Takes the next text that a zero byte ends. Returns NULL if there is none. */
static const uint8_t *take_text(struct bytes *rest, size_t *length) {
  const uint8_t *text = rest->data;
  const uint8_t *end = rest->length == 0 ? NULL : memchr(text, 0, rest->length);
  if (end == NULL) return NULL;
  *length = (size_t)(end - text);
  rest->data += *length + 1;
  rest->length -= *length + 1;
  return text;
}

static napi_value submit_headers(napi_env env, napi_callback_info info) {
  napi_value values[4];
  int32_t stream, is_last;
  struct bytes rest;
  struct session *session = read_call(env, info, 4, values);
  if (session == NULL || !read_word(env, values[1], "stream", &stream)) return NULL;
  if (!read_bytes(env, values[2], "fields", &rest) || !read_word(env, values[3], "isLast", &is_last)) return NULL;
  struct h2_field fields[SENT_FIELDS_MAX];
  size_t count = 0;
  for (; rest.length > 0 && count < SENT_FIELDS_MAX; count++) {
    struct h2_field *field = &fields[count];
    field->flags = 0;
    field->name = take_text(&rest, &field->name_length);
    field->value = take_text(&rest, &field->value_length);
    if (field->value == NULL) break;
    if (rest.length > 0) continue;
    if (session->has_failed) return NULL;
    uint8_t flags = is_last ? H2_END_STREAM : 0;
    return note_result(session, nghttp2.submit_headers(session->library, flags, stream, NULL, fields, count + 1, NULL));
  }
  throw_argument(env, "fields", "1 to 16 names and values, each followed by a zero byte");
  return NULL;
}

static napi_value offer_data(napi_env env, napi_callback_info info) {
  napi_value values[4];
  int32_t stream, length, is_last;
  struct session *session = read_call(env, info, 4, values);
  if (session == NULL || !read_word(env, values[1], "stream", &stream)) return NULL;
  if (!read_word(env, values[2], "length", &length) || !read_word(env, values[3], "isLast", &is_last)) return NULL;
  if (session->has_failed) return NULL;
  if (offered_bytes(session->library, stream) > 0) {
    throw_argument(env, "stream", "one whose last offer has been sent");
    return NULL;
  }
  if (set_offered_bytes(session->library, stream, (size_t)length) != 0) return NULL;
  const struct h2_provider provider = {NULL, size_data};
  return note_result(session, nghttp2.submit_data2(session->library, is_last ? H2_END_STREAM : 0, stream, &provider));
}

static napi_value consume(napi_env env, napi_callback_info info) {
  napi_value values[3];
  int32_t stream, length;
  struct session *session = read_call(env, info, 3, values);
  if (session == NULL || !read_word(env, values[1], "stream", &stream)) return NULL;
  if (!read_word(env, values[2], "length", &length) || session->has_failed) return NULL;
  return note_result(session, nghttp2.session_consume_stream(session->library, stream, (size_t)length));
}

static napi_value reset(napi_env env, napi_callback_info info) {
  napi_value values[3];
  int32_t stream, code;
  struct session *session = read_call(env, info, 3, values);
  if (session == NULL || !read_word(env, values[1], "stream", &stream)) return NULL;
  if (!read_word(env, values[2], "code", &code) || session->has_failed) return NULL;
  return note_result(session, nghttp2.submit_rst_stream(session->library, 0, stream, (uint32_t)code));
}

static napi_value go_away(napi_env env, napi_callback_info info) {
  napi_value values[2];
  int32_t code;
  struct session *session = read_call(env, info, 2, values);
  if (session == NULL || !read_word(env, values[1], "code", &code) || session->has_failed) return NULL;
  int32_t last = nghttp2.session_get_last_proc_stream_id(session->library);
  return note_result(session, nghttp2.submit_goaway(session->library, 0, last, (uint32_t)code, NULL, 0));
}

static napi_value announce_end(napi_env env, napi_callback_info info) {
  napi_value value;
  struct session *session = read_call(env, info, 1, &value);
  if (session == NULL || session->has_failed) return NULL;
  return note_result(session, nghttp2.submit_shutdown_notice(session->library));
}

static napi_value ping(napi_env env, napi_callback_info info) {
  napi_value value;
  struct session *session = read_call(env, info, 1, &value);
  if (session == NULL || session->has_failed) return NULL;
  return note_result(session, nghttp2.submit_ping(session->library, 0, NULL));
}

static napi_value window_bytes(napi_env env, napi_callback_info info) {
  napi_value value;
  struct session *session = read_call(env, info, 1, &value);
  return session == NULL ? NULL : number_value(env, nghttp2.session_get_remote_window_size(session->library));
}

napi_value load_http2(napi_env env, napi_callback_info info) {
  (void)info;
  const napi_property_descriptor properties[] = {
      FUNCTION("open", open_session),
      FUNCTION("close", close_session),
      FUNCTION("sessionCount", count_sessions),
      FUNCTION("receive", receive),
      FUNCTION("send", send_frames),
      FUNCTION("headers", submit_headers),
      FUNCTION("offer", offer_data),
      FUNCTION("consume", consume),
      FUNCTION("reset", reset),
      FUNCTION("goAway", go_away),
      FUNCTION("announceEnd", announce_end),
      FUNCTION("ping", ping),
      FUNCTION("windowBytes", window_bytes),
  };
  napi_value functions;
  if (!nghttp2_ready() || napi_create_object(env, &functions) != napi_ok) return NULL;
  size_t count = sizeof properties / sizeof *properties;
  return napi_define_properties(env, functions, count, properties) == napi_ok ? functions : NULL;
}
