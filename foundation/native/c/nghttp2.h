/**
 * The part of nghttp2's interface that http2.c uses. Node's headers do not include the library's, and the functions are found
 * at run time, so the addon builds and loads without either. These declarations hold for versions 1.61 to 1.x.
 */
#ifndef ORBITKV_NGHTTP2_H
#define ORBITKV_NGHTTP2_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct h2_session;
struct h2_callbacks;
struct h2_options;

/** Every frame starts with this. */
struct h2_frame {
  size_t length;
  int32_t stream;
  uint8_t type;
  uint8_t flags;
  uint8_t reserved;
};

struct h2_goaway {
  struct h2_frame frame;
  int32_t last_stream;
  uint32_t code;
};

struct h2_field {
  const uint8_t *name;
  const uint8_t *value;
  size_t name_length;
  size_t value_length;
  uint8_t flags;
};

struct h2_setting {
  int32_t id;
  uint32_t value;
};

struct h2_provider {
  void *source;
  ptrdiff_t (*read)(struct h2_session *, int32_t, uint8_t *, size_t, uint32_t *, void *, void *);
};

enum { H2_DATA = 0, H2_HEADERS = 1, H2_PING = 6, H2_GOAWAY = 7 };
enum { H2_END_STREAM = 1, H2_ACK = 1 };
enum { H2_MAX_CONCURRENT_STREAMS = 3, H2_INITIAL_WINDOW_SIZE = 4 };
enum { H2_ENHANCE_YOUR_CALM = 11 };
enum { H2_DATA_EOF = 1, H2_DATA_NO_COPY = 4 };
/** What a callback may return, besides 0. The library's own errors are fatal from H2_FATAL down. */
enum { H2_SKIP_STREAM = -521, H2_PAUSE = -526, H2_FATAL = -900, H2_CALLBACK_FAILED = -902 };

typedef int h2_on_frame(struct h2_session *, const struct h2_frame *, void *);
typedef int h2_on_invalid_frame(struct h2_session *, const struct h2_frame *, int, void *);
typedef int h2_on_field(struct h2_session *, const struct h2_frame *, const uint8_t *, size_t, const uint8_t *, size_t,
                        uint8_t, void *);
typedef int h2_on_data(struct h2_session *, uint8_t, int32_t, const uint8_t *, size_t, void *);
typedef int h2_on_close(struct h2_session *, int32_t, uint32_t, void *);
typedef int h2_send_data(struct h2_session *, struct h2_frame *, const uint8_t *, size_t, void *, void *);

/** The names lack their prefix, `nghttp2_`. */
#define NGHTTP2_FUNCTIONS(each)                                                                                     \
  each(int, session_callbacks_new, (struct h2_callbacks **))                                                        \
  each(void, session_callbacks_del, (struct h2_callbacks *))                                                        \
  each(void, session_callbacks_set_on_begin_headers_callback, (struct h2_callbacks *, h2_on_frame *))               \
  each(void, session_callbacks_set_on_header_callback, (struct h2_callbacks *, h2_on_field *))                      \
  each(void, session_callbacks_set_on_invalid_header_callback, (struct h2_callbacks *, h2_on_field *))              \
  each(void, session_callbacks_set_on_data_chunk_recv_callback, (struct h2_callbacks *, h2_on_data *))              \
  each(void, session_callbacks_set_on_frame_recv_callback, (struct h2_callbacks *, h2_on_frame *))                  \
  each(void, session_callbacks_set_on_invalid_frame_recv_callback, (struct h2_callbacks *, h2_on_invalid_frame *))  \
  each(void, session_callbacks_set_on_frame_send_callback, (struct h2_callbacks *, h2_on_frame *))                  \
  each(void, session_callbacks_set_on_stream_close_callback, (struct h2_callbacks *, h2_on_close *))                \
  each(void, session_callbacks_set_send_data_callback, (struct h2_callbacks *, h2_send_data *))                     \
  each(int, option_new, (struct h2_options **))                                                                     \
  each(void, option_del, (struct h2_options *))                                                                     \
  each(void, option_set_no_auto_window_update, (struct h2_options *, int))                                          \
  each(void, option_set_no_closed_streams, (struct h2_options *, int))                                              \
  each(void, option_set_max_continuations, (struct h2_options *, size_t))                                           \
  each(void, option_set_stream_reset_rate_limit, (struct h2_options *, uint64_t, uint64_t))                         \
  each(int, session_server_new2, (struct h2_session **, const struct h2_callbacks *, void *, struct h2_options *))  \
  each(void, session_del, (struct h2_session *))                                                                    \
  each(ptrdiff_t, session_mem_recv2, (struct h2_session *, const uint8_t *, size_t))                                \
  each(ptrdiff_t, session_mem_send2, (struct h2_session *, const uint8_t **))                                       \
  each(int, session_want_read, (struct h2_session *))                                                               \
  each(int, session_want_write, (struct h2_session *))                                                              \
  each(int, session_consume_connection, (struct h2_session *, size_t))                                              \
  each(int, session_consume_stream, (struct h2_session *, int32_t, size_t))                                         \
  each(int, session_set_local_window_size, (struct h2_session *, uint8_t, int32_t, int32_t))                        \
  each(void *, session_get_stream_user_data, (struct h2_session *, int32_t))                                        \
  each(int, session_set_stream_user_data, (struct h2_session *, int32_t, void *))                                   \
  each(int32_t, session_get_last_proc_stream_id, (struct h2_session *))                                             \
  each(int32_t, session_get_remote_window_size, (struct h2_session *))                                              \
  each(int, submit_shutdown_notice, (struct h2_session *))                                                          \
  each(int, submit_ping, (struct h2_session *, uint8_t, const uint8_t *))                                           \
  each(int, submit_settings, (struct h2_session *, uint8_t, const struct h2_setting *, size_t))                     \
  each(int32_t, submit_headers,                                                                                     \
       (struct h2_session *, uint8_t, int32_t, const void *, const struct h2_field *, size_t, void *))              \
  each(int, submit_data2, (struct h2_session *, uint8_t, int32_t, const struct h2_provider *))                      \
  each(int, submit_rst_stream, (struct h2_session *, uint8_t, int32_t, uint32_t))                                   \
  each(int, submit_goaway, (struct h2_session *, uint8_t, int32_t, uint32_t, const uint8_t *, size_t))

#define NGHTTP2_POINTER(result, name, parameters) result(*name) parameters;
struct nghttp2 { NGHTTP2_FUNCTIONS(NGHTTP2_POINTER) };

/** Valid once `nghttp2_ready` has returned true. */
extern struct nghttp2 nghttp2;

/** Whether one library in this process has all the functions. */
bool nghttp2_ready(void);

#endif
