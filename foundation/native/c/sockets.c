/**
 * Batched reads of a thread's accepted TCP sockets: one call into JavaScript delivers the data of several.
 *
 * The sockets have their own epoll set, which is a single handle in the event loop. With sequential requests, a turn of
 * the loop costs as much as serving a request, so the set is polled again a few times before returning to the loop. Linux
 * only: elsewhere sockets_open returns false and the other functions throw.
 *
 * Invariants: only descriptors that were added and not yet closed are read, written or closed. No call blocks. The set
 * keeps the loop alive while it has a socket, and does not outlive its thread.
 */

#define _GNU_SOURCE

#include "arguments.h"
#include "functions.h"

#ifdef __linux__

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

/* Declarations from libuv, whose headers are not always installed with Node-API's. They are stable across libuv 1.x. */
typedef struct uv_handle_s uv_handle_t;
typedef void poll_callback(uv_handle_t *, int status, int events);
typedef void close_callback(uv_handle_t *);
enum { UV_POLL = 8, UV_READABLE = 1 };

#define UV_FUNCTIONS(each)                                            \
  each(size_t, uv_handle_size, (int))                                 \
  each(int, uv_poll_init, (struct uv_loop_s *, uv_handle_t *, int))   \
  each(int, uv_poll_start, (uv_handle_t *, int, poll_callback *))     \
  each(void, uv_close, (uv_handle_t *, close_callback *))             \
  each(void, uv_ref, (uv_handle_t *))                                 \
  each(void, uv_unref, (uv_handle_t *))

#define POINTER(result, name, parameters) result(*name) parameters;
static struct { UV_FUNCTIONS(POINTER) } uv;
static bool has_uv;
static pthread_once_t once = PTHREAD_ONCE_INIT;

enum {
  /** The limit for one read. The buffer holds EVENTS_MAX such reads. */
  READ_BYTES_MAX = 64 * 1024,
  EVENTS_MAX = 16,
  /** Polling rounds before returning to the event loop, so that timers and other handles run. */
  ROUNDS_MAX = 8,
  /** Each event has three words: the descriptor, the offset of its data, and the length. */
  FOUND_WORDS = 3,
  WRITABLE = -1,
};

static _Thread_local struct {
  napi_env env;
  uv_handle_t *handle;
  int set;
  napi_ref deliver;
  napi_ref memory[2];
  napi_async_context context;
  napi_async_cleanup_hook_handle hook;
  uint8_t *into;
  int32_t *found;
  /** Indexed by descriptor: whether it has been added. */
  bool *is_ours;
  size_t capacity;
  size_t count;
} sockets;

static void find_uv(void) {
#define FIND(result, name, parameters)                \
  *(void **)&uv.name = dlsym(RTLD_DEFAULT, #name);    \
  if (uv.name == NULL) return;
  UV_FUNCTIONS(FIND)
  has_uv = true;
}

static size_t add_event(size_t event_count, int fd, int32_t start, int32_t length) {
  int32_t *entry = sockets.found + event_count * FOUND_WORDS;
  entry[0] = fd;
  entry[1] = start;
  entry[2] = length;
  return event_count + 1;
}

/** Reads from the ready sockets. Returns the number of events recorded. */
static size_t read_round(bool is_first) {
  struct epoll_event events[EVENTS_MAX];
  int ready = epoll_wait(sockets.set, events, EVENTS_MAX, 0);
  size_t event_count = 0;
  int32_t used = 0;
  for (int i = 0; i < ready; i++) {
    int fd = events[i].data.fd;
    if (events[i].events & EPOLLOUT) event_count = add_event(event_count, fd, WRITABLE, 0);
    if ((events[i].events & ~(uint32_t)EPOLLOUT) == 0) continue;
    ssize_t length = recv(fd, sockets.into + used, READ_BYTES_MAX, MSG_DONTWAIT);
    if (length < 0 && (errno == EAGAIN || errno == EINTR)) continue;
    // Report EOF only in the first round, so that replies to data read in earlier rounds are sent first. Those replies
    // may be deferred to the end of this event loop iteration.
    if (length == 0 && !is_first) continue;
    event_count = add_event(event_count, fd, used, length < 0 ? -errno : (int32_t)length);
    if (length > 0) used += (int32_t)length;
  }
  return event_count;
}

/** Passes the recorded events to the JavaScript callback. Returns false if the callback could not run or threw. */
static bool deliver(size_t event_count) {
  napi_env env = sockets.env;
  napi_handle_scope scope;
  if (napi_open_handle_scope(env, &scope) != napi_ok) return false;
  napi_value function, count, receiver, result;
  bool is_called = napi_get_reference_value(env, sockets.deliver, &function) == napi_ok &&
                   napi_create_uint32(env, (uint32_t)event_count, &count) == napi_ok &&
                   napi_get_global(env, &receiver) == napi_ok &&
                   napi_make_callback(env, sockets.context, receiver, function, 1, &count, &result) == napi_ok;
  bool is_pending = false;
  if (!is_called && napi_is_exception_pending(env, &is_pending) == napi_ok && is_pending) {
    napi_value error;
    if (napi_get_and_clear_last_exception(env, &error) == napi_ok) napi_fatal_exception(env, error);
  }
  napi_close_handle_scope(env, scope);
  return is_called;
}

static void on_ready(uv_handle_t *handle, int status, int events) {
  (void)handle;
  (void)status;
  (void)events;
  for (int round = 0; round < ROUNDS_MAX && sockets.count > 0; round++) {
    size_t event_count = read_round(round == 0);
    if (event_count == 0 || !deliver(event_count)) return;
  }
}

static void on_closed(uv_handle_t *handle) {
  free(handle);
  napi_async_cleanup_hook_handle hook = sockets.hook;
  memset(&sockets, 0, sizeof sockets);
  napi_remove_async_cleanup_hook(hook);
}

static void on_thread_end(napi_async_cleanup_hook_handle hook, void *data) {
  (void)hook;
  (void)data;
  for (size_t fd = 0; fd < sockets.capacity; fd++) {
    if (sockets.is_ours[fd]) close((int)fd);
  }
  free(sockets.is_ours);
  sockets.is_ours = NULL;
  sockets.capacity = sockets.count = 0;
  // libuv must stop polling the descriptor before it is closed. uv_close does that synchronously.
  uv.uv_close(sockets.handle, on_closed);
  close(sockets.set);
}

static bool make_set(napi_env env) {
  struct uv_loop_s *loop;
  pthread_once(&once, find_uv);
  if (!has_uv || napi_get_uv_event_loop(env, &loop) != napi_ok) return false;
  int set = epoll_create1(EPOLL_CLOEXEC);
  uv_handle_t *handle = set < 0 ? NULL : malloc(uv.uv_handle_size(UV_POLL));
  if (handle == NULL || uv.uv_poll_init(loop, handle, set) != 0) {
    free(handle);
    if (set >= 0) close(set);
    return false;
  }
  sockets.env = env;
  sockets.set = set;
  sockets.handle = handle;
  uv.uv_unref(handle);
  // Start polling only if the cleanup hook was registered, because only that hook closes the handle.
  return napi_add_async_cleanup_hook(env, on_thread_end, NULL, &sockets.hook) == napi_ok &&
         uv.uv_poll_start(handle, UV_READABLE, on_ready) == 0;
}

/**
 * socketsOpen(into, found, deliver): call once per thread. Returns false if the system or runtime lacks support.
 * `deliver(count)` is called with `count` events in `found`.
 */
napi_value sockets_open(napi_env env, napi_callback_info info) {
  napi_value values[3], name, result;
  struct bytes into;
  napi_typedarray_type type;
  napi_valuetype kind;
  size_t words;
  void *found;
  if (!read_arguments(env, info, 3, values)) return NULL;
  if (!read_bytes(env, values[0], "into", &into)) return NULL;
  if (into.length < READ_BYTES_MAX * EVENTS_MAX) {
    throw_argument(env, "into", "of 1 MiB");
    return NULL;
  }
  if (napi_get_typedarray_info(env, values[1], &type, &words, &found, NULL, NULL) != napi_ok ||
      type != napi_int32_array || words < 2 * EVENTS_MAX * FOUND_WORDS) {
    throw_argument(env, "found", "an Int32Array of 96");
    return NULL;
  }
  if (napi_typeof(env, values[2], &kind) != napi_ok || kind != napi_function) {
    throw_argument(env, "deliver", "a function");
    return NULL;
  }
  bool is_open = false;
  if (sockets.handle == NULL) {
    sockets.into = into.data;
    sockets.found = found;
    if (napi_create_reference(env, values[0], 1, &sockets.memory[0]) != napi_ok ||
        napi_create_reference(env, values[1], 1, &sockets.memory[1]) != napi_ok ||
        napi_create_reference(env, values[2], 1, &sockets.deliver) != napi_ok ||
        napi_create_string_utf8(env, "orbitkv:sockets", NAPI_AUTO_LENGTH, &name) != napi_ok ||
        napi_async_init(env, NULL, name, &sockets.context) != napi_ok) {
      throw_internal(env, "no memory for sockets");
      return NULL;
    }
    is_open = make_set(env);
  }
  return napi_get_boolean(env, is_open, &result) == napi_ok ? result : NULL;
}

static bool read_socket(napi_env env, napi_value value, int *out) {
  uint32_t fd;
  if (napi_get_value_uint32(env, value, &fd) == napi_ok && fd < sockets.capacity && sockets.is_ours[fd]) {
    *out = (int)fd;
    return true;
  }
  throw_argument(env, "socket", "a socket added with socketAdd");
  return false;
}

static bool make_place(int fd) {
  if ((size_t)fd < sockets.capacity) return true;
  size_t capacity = ((size_t)fd + 1) * 2;
  bool *grown = realloc(sockets.is_ours, capacity);
  if (grown == NULL) return false;
  memset(grown + sockets.capacity, 0, capacity - sockets.capacity);
  sockets.is_ours = grown;
  sockets.capacity = capacity;
  return true;
}

/**
 * socketAdd(fd): takes ownership of a socket and starts reading it. It moves the socket to the lowest free descriptor,
 * which accept-gate.ts relies on to count descriptors, and returns that number. On failure the caller still owns `fd`.
 */
napi_value socket_add(napi_env env, napi_callback_info info) {
  napi_value values[1], result;
  int fd;
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &fd)) return NULL;
  if (sockets.handle == NULL) {
    throw_internal(env, "call socketsOpen first");
    return NULL;
  }
  int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);
  if (own < 0 || own > fd) {
    if (own >= 0) close(own);
    own = fd;
  }
  struct epoll_event event = {.events = EPOLLIN, .data.fd = own};
  bool has_place = make_place(own);
  if (!has_place || epoll_ctl(sockets.set, EPOLL_CTL_ADD, own, &event) < 0) {
    int reason = errno;
    if (own != fd) close(own);
    if (has_place) throw_system(env, "epoll_ctl", reason);
    else throw_internal(env, "no memory for a socket");
    return NULL;
  }
  if (own != fd) close(fd);
  sockets.is_ours[own] = true;
  if (sockets.count++ == 0) uv.uv_ref(sockets.handle);
  return napi_create_int32(env, own, &result) == napi_ok ? result : NULL;
}

/** socketWatch(socket, what): selects events. 1 is readable, 2 is writable, 3 is both and 0 is none. */
napi_value socket_watch(napi_env env, napi_callback_info info) {
  napi_value values[2];
  int fd;
  int64_t what;
  if (!read_arguments(env, info, 2, values) || !read_socket(env, values[0], &fd)) return NULL;
  if (!read_integer(env, values[1], "what", 3, &what)) return NULL;
  struct epoll_event event = {.events = (what & 1 ? EPOLLIN : 0) | (what & 2 ? EPOLLOUT : 0), .data.fd = fd};
  // Even with an empty event mask, epoll would keep reporting a hangup, so remove the socket.
  int failed = what == 0 ? epoll_ctl(sockets.set, EPOLL_CTL_DEL, fd, NULL) : epoll_ctl(sockets.set, EPOLL_CTL_MOD, fd, &event);
  if (failed && errno == ENOENT) failed = what == 0 ? 0 : epoll_ctl(sockets.set, EPOLL_CTL_ADD, fd, &event);
  if (failed) throw_system(env, "epoll_ctl", errno);
  return NULL;
}

/** socketSend(socket, bytes, start, end): the number of bytes sent, or a negative errno. */
napi_value socket_send(napi_env env, napi_callback_info info) {
  napi_value values[4], result;
  struct bytes bytes;
  uint32_t start, end;
  int fd;
  if (!read_arguments(env, info, 4, values) || !read_socket(env, values[0], &fd)) return NULL;
  if (!read_bytes(env, values[1], "bytes", &bytes)) return NULL;
  if (napi_get_value_uint32(env, values[2], &start) != napi_ok || napi_get_value_uint32(env, values[3], &end) != napi_ok ||
      start > end || end > bytes.length) {
    throw_argument(env, "start", "at most end, and both within bytes");
    return NULL;
  }
  ssize_t sent;
  do sent = send(fd, bytes.data + start, end - start, MSG_NOSIGNAL | MSG_DONTWAIT);
  while (sent < 0 && errno == EINTR);
  if (sent < 0) sent = errno == EAGAIN || errno == ENOBUFS ? 0 : -errno;
  return napi_create_int32(env, sent > INT32_MAX ? INT32_MAX : (int32_t)sent, &result) == napi_ok ? result : NULL;
}

/** socketEnd(socket): shuts down the write side. */
napi_value socket_end(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int fd;
  // This fails if the peer has already closed, which the next read reports.
  if (read_arguments(env, info, 1, values) && read_socket(env, values[0], &fd)) shutdown(fd, SHUT_WR);
  return NULL;
}

/** socketClose(socket): closes it. The descriptor number may then be reused. */
napi_value socket_close(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int fd;
  if (!read_arguments(env, info, 1, values) || !read_socket(env, values[0], &fd)) return NULL;
  // Deregister explicitly: a child process may hold a copy until exec, which would keep the socket in the epoll set.
  epoll_ctl(sockets.set, EPOLL_CTL_DEL, fd, NULL);
  sockets.is_ours[fd] = false;
  if (--sockets.count == 0) uv.uv_unref(sockets.handle);
  close(fd);
  return NULL;
}

#else

static napi_value refuse(napi_env env) {
  throw_internal(env, "native sockets are supported only on Linux");
  return NULL;
}

napi_value sockets_open(napi_env env, napi_callback_info info) {
  (void)info;
  napi_value result;
  return napi_get_boolean(env, false, &result) == napi_ok ? result : NULL;
}
napi_value socket_add(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value socket_watch(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value socket_send(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value socket_end(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value socket_close(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }

#endif
