/**
 * Durable writes that bypass the page cache, through Linux AIO. The writes that an event loop starts in one iteration
 * share an io_submit, and an eventfd on that loop reports their completion. Elsewhere, direct_open returns -1.
 * io_submit blocks on a frozen file system, so a file that has a queue of writes (writes.c) leaves the call to that.
 *
 * Invariants:
 * 1. A file has at most one write at a time.
 * 2. A write owns a copy of its bytes, so JavaScript cannot change or free memory that the disk is reading.
 * 3. No write outlives its file or its thread.
 */

#define _GNU_SOURCE
#define _FILE_OFFSET_BITS 64

#include "arguments.h"
#include "functions.h"
#include "pool.h"

#if defined(__linux__) && __has_include(<linux/aio_abi.h>)

#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* Declarations from libuv, as in sockets.c. They are weak, so that the addon also loads in a runtime without libuv. */
typedef struct uv_handle_s uv_handle_t;
enum { UV_POLL = 8, UV_PREPARE = 9, UV_READABLE = 1 };
#define WEAK __attribute__((weak))
WEAK size_t uv_handle_size(int);
WEAK int uv_poll_init(struct uv_loop_s *, uv_handle_t *, int);
WEAK int uv_poll_start(uv_handle_t *, int, void (*)(uv_handle_t *, int, int));
WEAK int uv_prepare_init(struct uv_loop_s *, uv_handle_t *);
WEAK int uv_prepare_start(uv_handle_t *, void (*)(uv_handle_t *));
WEAK void uv_close(uv_handle_t *, void (*)(uv_handle_t *));
WEAK void uv_ref(uv_handle_t *);
WEAK void uv_unref(uv_handle_t *);

enum {
  BLOCK_BYTES = 4096,
  /** The limit on one thread's files. It also counts against the system's fs.aio-max-nr. */
  FILES_MAX = 256,
  /** AIO_PLUG_THRESHOLD in the kernel. */
  PADDING = 2,
  /** How often one batch is submitted again when the kernel is short of resources. */
  RETRIES_MAX = 8,
  ZERO_BYTES_MAX = 1024 * 1024,
  EXT4_MAGIC = 0xef53,
  XFS_MAGIC = 0x58465342,
};

static _Alignas(BLOCK_BYTES) uint8_t zeros[ZERO_BYTES_MAX];
static struct iocb invalid_request = {.aio_reserved2 = 1};

struct direct_file {
  bool is_open;
  /** The queue that submits its writes, or 0. */
  int queue;
  /** The errno value of the last write, or 0. */
  int error;
  /** The errno value with which io_submit has refused the write, until that is settled. */
  atomic_int refusal;
  /** Not NULL while a write is queued or running. */
  napi_deferred deferred;
  struct iocb request;
  /** The copy of the data, and the zeros after it. */
  struct iovec parts[2];
};

/** The writes that share an io_submit. */
struct batch {
  struct direct_writer *writer;
  int queue;
  int count;
  struct iocb *requests[FILES_MAX + PADDING];
};

struct direct_writer {
  napi_env env;
  napi_async_context context;
  napi_async_cleanup_hook_handle hook;
  aio_context_t aio;
  int event_fd;
  /** `completions` keeps the loop alive while `unsettled` is above 0. `iteration` runs before the loop polls. */
  uv_handle_t *completions;
  uv_handle_t *iteration;
  int open_files;
  int unsettled;
  atomic_bool has_refusals;
  struct batch batch;
  struct direct_file files[FILES_MAX];
};

static _Thread_local struct direct_writer *writer;

static void settle(struct direct_file *file, int64_t result) {
  // The space is allocated, so a short write means that the device failed partway.
  file->error = result < 0 ? (int)-result : (size_t)result == file->parts[0].iov_len + file->parts[1].iov_len ? 0 : EIO;
  free(file->parts[0].iov_base);
  settle_system_call(writer->env, file->deferred, "direct write", file->error);
  file->deferred = NULL;
  if (--writer->unsettled == 0) uv_unref(writer->completions);
}

/**
 * If the disk completes a write before io_submit has finished with it, io_submit itself flushes the disk, and blocks.
 * Given a longer list, Linux holds the writes back until the call ends. It stops at the padding, and counts only the writes.
 */
static void submit_batch(struct batch *batch) {
  struct direct_writer *own = batch->writer;
  for (int done = 0, retries = 0; done < batch->count;) {
    long count = syscall(SYS_io_submit, own->aio, (long)(batch->count + PADDING - done), batch->requests + done);
    if (count > 0) done += (int)count;
    else if ((errno == EAGAIN || errno == EINTR) && retries++ < RETRIES_MAX) sched_yield();
    else {
      own->files[batch->requests[done++]->aio_data].refusal = errno;
      own->has_refusals = true;
      eventfd_write(own->event_fd, 1);
    }
  }
}

static int run_batch(struct job *job) { return submit_batch((struct batch *)job->data), 0; }

static void drain_writes(int queue) {
  if (pool_of_queue(queue) != NULL) drain_pool(pool_of_queue(queue));
}

static void submit(void) {
  struct batch *batch = &writer->batch;
  if (batch->count == 0) return;
  for (int i = 0; i < PADDING; i++) batch->requests[batch->count + i] = &invalid_request;
  size_t used_bytes = (size_t)((char *)(batch->requests + batch->count + PADDING) - (char *)batch);
  struct pool *pool = pool_of_queue(batch->queue);
  if (pool == NULL || !push_job(pool, (struct job){.run = run_batch, .data_bytes = used_bytes}, batch)) submit_batch(batch);
  batch->count = 0;
}

static void settle_refusals(void) {
  if (!atomic_exchange(&writer->has_refusals, false)) return;
  for (struct direct_file *file = writer->files; file < writer->files + FILES_MAX; file++) {
    int refusal = atomic_exchange(&file->refusal, 0);
    if (refusal != 0) settle(file, -refusal);
  }
}

/** Settles the writes that have completed, after waiting for `count_min` of them. */
static void reap(long count_min) {
  struct io_event events[FILES_MAX];
  struct timespec no_wait = {0};
  long count = syscall(SYS_io_getevents, writer->aio, count_min, (long)FILES_MAX, events, count_min ? NULL : &no_wait);
  for (long i = 0; i < count; i++) settle(&writer->files[events[i].data], events[i].res);
}

static void reap_ready(void) {
  uint64_t count;
  if (read(writer->event_fd, &count, sizeof count) > 0) reap(0);
  settle_refusals();
}

/** Calls `run` from the event loop, in a scope whose end runs the reactions to the promises that it settled. */
static void in_callback_scope(void (*run)(void)) {
  napi_handle_scope handles;
  napi_callback_scope scope;
  if (napi_open_handle_scope(writer->env, &handles) != napi_ok) return;
  if (napi_open_callback_scope(writer->env, NULL, writer->context, &scope) == napi_ok) {
    run();
    napi_close_callback_scope(writer->env, scope);
  }
  napi_close_handle_scope(writer->env, handles);
}

static void on_completions(uv_handle_t *handle, int status, int events) {
  (void)handle, (void)status, (void)events;
  in_callback_scope(reap_ready);
}

static void on_iteration(uv_handle_t *handle) {
  (void)handle;
  submit();
}

static void free_writer(uv_handle_t *handle) {
  free(handle);
  napi_remove_async_cleanup_hook(writer->hook);
  free(writer);
  writer = NULL;
}

static void close_iteration(uv_handle_t *handle) {
  free(handle);
  uv_close(writer->iteration, free_writer);
}

static void on_thread_end(napi_async_cleanup_hook_handle hook, void *data) {
  (void)hook, (void)data;
  writer->batch.count = 0;
  for (int slot = 0; slot < FILES_MAX; slot++) drain_writes(writer->files[slot].queue);
  // This waits for the running writes.
  syscall(SYS_io_destroy, writer->aio);
  for (struct direct_file *file = writer->files; file < writer->files + FILES_MAX; file++) {
    if (file->deferred != NULL) free(file->parts[0].iov_base);
  }
  uv_close(writer->completions, close_iteration);
  close(writer->event_fd);
}

/** Creates this thread's writer. Returns NULL if the kernel, a sandbox or a limit refuses. */
static struct direct_writer *create_writer(napi_env env) {
  struct uv_loop_s *loop;
  napi_value name;
  if (uv_prepare_start == NULL || napi_get_uv_event_loop(env, &loop) != napi_ok) return NULL;
  struct direct_writer *made = calloc(1, sizeof *made);
  if (made == NULL) return NULL;
  made->env = env;
  made->batch.writer = made;
  made->event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  made->completions = malloc(uv_handle_size(UV_POLL));
  made->iteration = malloc(uv_handle_size(UV_PREPARE));
  if (made->event_fd >= 0 && made->completions != NULL && made->iteration != NULL &&
      syscall(SYS_io_setup, FILES_MAX, &made->aio) == 0 &&
      napi_create_string_utf8(env, "orbitkv:direct", NAPI_AUTO_LENGTH, &name) == napi_ok &&
      napi_async_init(env, NULL, name, &made->context) == napi_ok &&
      uv_poll_init(loop, made->completions, made->event_fd) == 0) {
    napi_add_async_cleanup_hook(env, on_thread_end, NULL, &made->hook);
    uv_poll_start(made->completions, UV_READABLE, on_completions);
    uv_prepare_init(loop, made->iteration);
    uv_prepare_start(made->iteration, on_iteration);
    uv_unref(made->completions);
    uv_unref(made->iteration);
    return made;
  }
  if (made->aio != 0) syscall(SYS_io_destroy, made->aio);
  if (made->event_fd >= 0) close(made->event_fd);
  free(made->completions);
  free(made->iteration);
  free(made);
  return NULL;
}

/**
 * Whether direct writes to a file are asynchronous. Many file systems accept O_DIRECT and then copy and sync inside
 * io_submit. So does ext4 with data=journal, which statx reveals from Linux 6.1 on.
 */
static bool is_asynchronous(int fd) {
  struct statfs system;
  if (fstatfs(fd, &system) != 0 || system.f_bsize > BLOCK_BYTES) return false;
  if (system.f_type != EXT4_MAGIC && system.f_type != XFS_MAGIC) return false;
#ifdef SYS_statx
  // The words of struct statx, whose fields for direct I/O are missing from older headers.
  enum { WANTS_ALIGNMENT = 0x2000, MASK = 0, OFFSET_ALIGNMENT = 39 };
  uint32_t status[64];
  if (syscall(SYS_statx, fd, "", AT_EMPTY_PATH, WANTS_ALIGNMENT, status) == 0 && (status[MASK] & WANTS_ALIGNMENT)) {
    return status[OFFSET_ALIGNMENT] > 0 && status[OFFSET_ALIGNMENT] <= BLOCK_BYTES;
  }
#endif
  return true;
}

/** directOpen(fd, queue): returns a slot, or -1 if the file cannot be written directly. The caller still owns the descriptor. */
napi_value direct_open(napi_env env, napi_callback_info info) {
  napi_value values[2];
  int fd;
  int32_t queue = 0;
  if (!read_arguments(env, info, 2, values) || !read_descriptor(env, values[0], &fd)) return NULL;
  napi_get_value_int32(env, values[1], &queue);
  int flags = fcntl(fd, F_GETFL);
  if (flags < 0 || (flags & O_DSYNC) == 0 || !is_asynchronous(fd)) return number_value(env, -1);
  if (writer == NULL) writer = create_writer(env);
  if (writer == NULL || writer->open_files == FILES_MAX || fcntl(fd, F_SETFL, flags | O_DIRECT) != 0) {
    return number_value(env, -1);
  }
  int slot = 0;
  while (writer->files[slot].is_open) slot++;
  struct direct_file *file = &writer->files[slot];
  *file = (struct direct_file){.is_open = true, .queue = queue};
  file->request = (struct iocb){.aio_data = (uint64_t)slot,
                                .aio_lio_opcode = IOCB_CMD_PWRITEV,
                                .aio_fildes = (uint32_t)fd,
                                .aio_buf = (uintptr_t)file->parts,
                                .aio_nbytes = 2,
                                .aio_flags = IOCB_FLAG_RESFD,
                                .aio_resfd = (uint32_t)writer->event_fd};
  writer->open_files++;
  return number_value(env, slot);
}

/** Reads `count` arguments, of which the first is a slot. Returns its file, or throws and returns NULL. */
static struct direct_file *read_slot(napi_env env, napi_callback_info info, size_t count, napi_value *values) {
  int64_t slot;
  if (!read_arguments(env, info, count, values) || !read_integer(env, values[0], "slot", FILES_MAX - 1, &slot)) return NULL;
  if (writer != NULL && writer->files[slot].is_open) return &writer->files[slot];
  throw_argument(env, "slot", "a slot returned by directOpen");
  return NULL;
}

/** directWrite(slot, source, length, offset, zeroBytes): a promise, resolved once the bytes are on the disk. */
napi_value direct_write(napi_env env, napi_callback_info info) {
  napi_value values[5], promise;
  struct bytes source;
  int64_t length, offset, zero_bytes;
  void *copy;
  struct direct_file *file = read_slot(env, info, 5, values);
  // Until the write has started, `directWait` must not report the success of the one before.
  if (file != NULL && file->deferred == NULL) file->error = ENOMEM;
  if (file == NULL || !read_bytes(env, values[1], "source", &source) ||
      !read_integer(env, values[2], "length", (double)source.length, &length) ||
      !read_integer(env, values[3], "offset", SAFE_INTEGER_MAX, &offset) ||
      !read_integer(env, values[4], "zeroBytes", ZERO_BYTES_MAX, &zero_bytes)) {
    return NULL;
  }
  if (file->deferred != NULL) return throw_argument(env, "slot", "a file whose last write has ended"), NULL;
  if (posix_memalign(&copy, BLOCK_BYTES, (size_t)length) != 0) return throw_system(env, "direct write", ENOMEM), NULL;
  if (napi_create_promise(env, &file->deferred, &promise) != napi_ok) {
    free(copy);
    return throw_internal(env, "a direct write could not be started"), NULL;
  }
  file->parts[0] = (struct iovec){memcpy(copy, source.data, (size_t)length), (size_t)length};
  file->parts[1] = (struct iovec){zeros, (size_t)zero_bytes};
  file->request.aio_offset = offset;
  if (writer->batch.queue != file->queue) submit();
  writer->batch.queue = file->queue;
  writer->batch.requests[writer->batch.count++] = &file->request;
  if (writer->unsettled++ == 0) uv_ref(writer->completions);
  // If every file has a write, no other can join these.
  if (writer->unsettled == writer->open_files) submit();
  return promise;
}

static void wait_for(struct direct_file *file) {
  if (file->deferred == NULL) return;
  submit();
  drain_writes(file->queue);
  settle_refusals();
  while (file->deferred != NULL) reap(1);
}

/** directWait(slot): blocks until the file's last write has ended, and throws if it failed. */
napi_value direct_wait(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct direct_file *file = read_slot(env, info, 1, values);
  if (file == NULL) return NULL;
  wait_for(file);
  if (file->error != 0) throw_system(env, "direct write", file->error);
  return NULL;
}

/** directClose(slot): waits for the file's last write, and frees its slot. */
napi_value direct_close(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct direct_file *file = read_slot(env, info, 1, values);
  if (file == NULL) return NULL;
  wait_for(file);
  file->is_open = false;
  writer->open_files--;
  return NULL;
}

#else

static napi_value refuse(napi_env env) { return throw_argument(env, "slot", "a slot returned by directOpen"), NULL; }

napi_value direct_open(napi_env env, napi_callback_info info) { return (void)info, number_value(env, -1); }
napi_value direct_write(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value direct_wait(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }
napi_value direct_close(napi_env env, napi_callback_info info) { return (void)info, refuse(env); }

#endif
