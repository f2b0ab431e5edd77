/**
 * Reads files on dedicated threads, and tells whether a read would wait for the disk. In libuv's pool, a process would
 * have at most four reads in flight, and they would delay everything else that runs there.
 *
 * Each event loop has a pool. A thread takes a batch of small reads, asks the kernel to start all of them, and then
 * waits for each. Many reads therefore share one wake-up of the thread and one of the loop. The kernel reads exactly
 * the pages asked for, so that random reads do not fill the page cache with read-ahead.
 *
 * The caller keeps the descriptor open until the promise has settled. Only Linux has the pool.
 */

#define _GNU_SOURCE
#define _FILE_OFFSET_BITS 64

#include "arguments.h"
#include "functions.h"
#include "pool.h"

#ifdef __linux__

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define THREADS_MAX 16
#define BATCH_READS_MAX 16
/** A larger read is probably part of a sequence. It runs alone, with the kernel's read-ahead. */
#define SMALL_READ_BYTES_MAX (128 * 1024)

struct read {
  struct read *next;
  int fd;
  uint8_t *data;
  size_t length;
  off_t offset;
  size_t done;
  int error;
  /** Keeps the target from being collected. */
  napi_ref target;
  napi_deferred deferred;
};

struct read_list {
  struct read *first;
  struct read *last;
};

struct read_pool {
  /** Only the loop uses `unsettled`. `completions` keeps the loop alive while it is above 0. */
  napi_threadsafe_function completions;
  size_t unsettled;
  /** Guards the fields below. */
  pthread_mutex_t lock;
  pthread_cond_t wake;
  pthread_t threads[THREADS_MAX];
  size_t thread_count;
  size_t idle_count;
  /** Whether a thread has been woken or started, and has not yet looked at the queue. */
  bool is_waking;
  bool is_closing;
  struct read_list queued;
  struct read_list finished;
};

static void append_reads(struct read_list *list, struct read_list more) {
  if (list->first == NULL) list->first = more.first;
  else list->last->next = more.first;
  list->last = more.last;
}

static void run_batch(struct read *first) {
  for (struct read *read = first; read != NULL; read = read->next) {
    // A length of 0 would mean the rest of the file.
    if (read->length == 0 || read->length > SMALL_READ_BYTES_MAX) continue;
    posix_fadvise(read->fd, read->offset, (off_t)read->length, POSIX_FADV_WILLNEED);
  }
  for (struct read *read = first; read != NULL; read = read->next) {
    while (read->done < read->length && read->error == 0) {
      ssize_t count = pread(read->fd, read->data + read->done, read->length - read->done, read->offset + (off_t)read->done);
      if (count == 0) break;
      if (count > 0) read->done += (size_t)count;
      else if (errno != EINTR) read->error = errno;
    }
  }
}

/** Dequeues one large read, or several small ones. The caller holds the lock, and the queue is not empty. */
static struct read_list take_batch(struct read_pool *pool) {
  struct read_list batch = {pool->queued.first, pool->queued.first};
  for (int count = 1; count < BATCH_READS_MAX && batch.last->next != NULL; count++) {
    if (batch.last->length > SMALL_READ_BYTES_MAX || batch.last->next->length > SMALL_READ_BYTES_MAX) break;
    batch.last = batch.last->next;
  }
  pool->queued.first = batch.last->next;
  batch.last->next = NULL;
  return batch;
}

static void *run_thread(void *data);

/** Gets a thread to look at the queue, unless one is about to or all are busy. The caller holds the lock. */
static void wake_thread(struct read_pool *pool) {
  if (pool->is_waking) return;
  if (pool->idle_count > 0) {
    pool->is_waking = true;
    pthread_cond_signal(&pool->wake);
    return;
  }
  if (pool->thread_count == THREADS_MAX) return;
  pool->is_waking = start_thread(&pool->threads[pool->thread_count], run_thread, pool);
  if (pool->is_waking) pool->thread_count++;
}

static void *run_thread(void *data) {
  struct read_pool *pool = data;
  pthread_setname_np(pthread_self(), "orbit-read");
  pthread_mutex_lock(&pool->lock);
  pool->is_waking = false;
  while (!pool->is_closing) {
    if (pool->queued.first == NULL) {
      pool->idle_count++;
      pthread_cond_wait(&pool->wake, &pool->lock);
      pool->idle_count--;
      pool->is_waking = false;
      continue;
    }
    struct read_list batch = take_batch(pool);
    if (pool->queued.first != NULL) wake_thread(pool);
    pthread_mutex_unlock(&pool->lock);
    run_batch(batch.first);
    pthread_mutex_lock(&pool->lock);
    bool is_first = pool->finished.first == NULL;
    append_reads(&pool->finished, batch);
    if (!is_first) continue;
    pthread_mutex_unlock(&pool->lock);
    napi_call_threadsafe_function(pool->completions, NULL, napi_tsfn_nonblocking);
    pthread_mutex_lock(&pool->lock);
  }
  pthread_mutex_unlock(&pool->lock);
  return NULL;
}

/** Settles the promises of all finished reads, on the event loop. If `env` is NULL, the loop has ended. */
static void settle_reads(napi_env env, napi_value unused, void *context, void *data) {
  (void)unused;
  (void)data;
  if (env == NULL) return;
  struct read_pool *pool = context;
  pthread_mutex_lock(&pool->lock);
  struct read *read = pool->finished.first;
  pool->finished.first = NULL;
  pthread_mutex_unlock(&pool->lock);
  for (struct read *next; read != NULL; read = next) {
    napi_value count;
    if (read->error != 0) settle_system_call(env, read->deferred, "read", read->error);
    else if (napi_create_double(env, (double)read->done, &count) == napi_ok) napi_resolve_deferred(env, read->deferred, count);
    napi_delete_reference(env, read->target);
    if (--pool->unsettled == 0) napi_unref_threadsafe_function(env, pool->completions);
    next = read->next;
    free(read);
  }
}

/**
 * Stops the pool's threads, waiting for running reads to finish. Node runs cleanup hooks in reverse order of
 * registration, so `completions` and the reads' targets still exist at this point.
 */
static void close_pool(void *data) {
  struct read_pool *pool = data;
  pthread_mutex_lock(&pool->lock);
  pool->is_closing = true;
  pthread_cond_broadcast(&pool->wake);
  pthread_mutex_unlock(&pool->lock);
  for (size_t i = 0; i < pool->thread_count; i++) pthread_join(pool->threads[i], NULL);
  append_reads(&pool->finished, pool->queued);
  for (struct read *read; (read = pool->finished.first) != NULL; free(read)) pool->finished.first = read->next;
}

static void free_pool(napi_env env, void *data, void *hint) {
  (void)env;
  (void)hint;
  struct read_pool *pool = data;
  pthread_cond_destroy(&pool->wake);
  pthread_mutex_destroy(&pool->lock);
  free(pool);
}

struct read_pool *prepare_reads(napi_env env) {
  struct read_pool *pool = calloc(1, sizeof *pool);
  if (pool == NULL) return NULL;
  pthread_mutex_init(&pool->lock, NULL);
  pthread_cond_init(&pool->wake, NULL);
  napi_value name;
  if (napi_create_string_utf8(env, "read", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, pool, free_pool, pool, settle_reads,
                                      &pool->completions) != napi_ok) {
    free_pool(env, pool, NULL);
    return NULL;
  }
  napi_unref_threadsafe_function(env, pool->completions);
  return napi_add_env_cleanup_hook(env, close_pool, pool) == napi_ok ? pool : NULL;
}

/** readAsync(fd, target, start, length, offset): a promise of the bytes read, or undefined if the pool has no thread. */
napi_value read_async(napi_env env, napi_callback_info info) {
  napi_value values[5], promise;
  size_t value_count = 5, start;
  void *data;
  struct read wanted = {0};
  struct bytes bytes;
  int64_t offset;
  if (napi_get_cb_info(env, info, &value_count, values, NULL, &data) != napi_ok ||
      !read_descriptor(env, values[0], &wanted.fd) || !read_bytes(env, values[1], "target", &bytes) ||
      !read_span(env, values[2], values[3], &bytes, &start, &wanted.length) ||
      !read_integer(env, values[4], "offset", SAFE_INTEGER_MAX, &offset)) {
    return NULL;
  }
  wanted.data = bytes.data + start;
  wanted.offset = (off_t)offset;
  struct read_pool *pool = data;
  struct read *read = pool == NULL ? NULL : malloc(sizeof *read);
  if (read == NULL) return NULL;
  *read = wanted;
  pthread_mutex_lock(&pool->lock);
  wake_thread(pool);
  bool is_queued = pool->thread_count > 0 && napi_create_promise(env, &read->deferred, &promise) == napi_ok &&
                   napi_create_reference(env, values[1], 1, &read->target) == napi_ok;
  if (is_queued) append_reads(&pool->queued, (struct read_list){read, read});
  pthread_mutex_unlock(&pool->lock);
  if (!is_queued) {
    free(read);
    return NULL;
  }
  if (pool->unsettled++ == 0) napi_ref_threadsafe_function(env, pool->completions);
  return promise;
}

/** threadDiskReads(counts): stores the calling thread's major page faults, and the 512-byte blocks that it has read. */
napi_value thread_disk_reads(napi_env env, napi_callback_info info) {
  napi_value values[1];
  napi_typedarray_type type;
  size_t length;
  void *data;
  if (!read_arguments(env, info, 1, values)) return NULL;
  if (napi_get_typedarray_info(env, values[0], &type, &length, &data, NULL, NULL) != napi_ok ||
      type != napi_float64_array || length < 2) {
    throw_argument(env, "counts", "a Float64Array of two numbers");
    return NULL;
  }
  struct rusage usage;
  if (getrusage(RUSAGE_THREAD, &usage) != 0) return NULL;
  ((double *)data)[0] = (double)usage.ru_majflt;
  ((double *)data)[1] = (double)usage.ru_inblock;
  return NULL;
}

/** isResident(bytes, start, length): whether all pages of a span are in memory. True if the system cannot tell. */
napi_value is_resident(napi_env env, napi_callback_info info) {
  napi_value values[3], result;
  struct bytes bytes;
  size_t start, length;
  if (!read_arguments(env, info, 3, values) || !read_bytes(env, values[0], "bytes", &bytes) ||
      !read_span(env, values[1], values[2], &bytes, &start, &length)) {
    return NULL;
  }
  unsigned char pages[256];
  uintptr_t page_bytes = (uintptr_t)sysconf(_SC_PAGESIZE), step_bytes = sizeof pages * page_bytes;
  uintptr_t first = (uintptr_t)bytes.data + start, end = first + length;
  bool is_all = true;
  for (uintptr_t at = first & ~(page_bytes - 1); at < end && is_all; at += step_bytes) {
    size_t span = end - at < step_bytes ? end - at : step_bytes;
    if (mincore((void *)at, span, pages) < 0) break;
    for (size_t page = 0; page * page_bytes < span; page++) is_all = is_all && (pages[page] & 1) != 0;
  }
  return napi_get_boolean(env, is_all, &result) == napi_ok ? result : NULL;
}

#else

struct read_pool *prepare_reads(napi_env env) {
  (void)env;
  return NULL;
}

static napi_value unsupported(napi_env env, napi_callback_info info) {
  (void)env;
  (void)info;
  return NULL;
}

napi_value read_async(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value thread_disk_reads(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value is_resident(napi_env env, napi_callback_info info) { return unsupported(env, info); }

#endif
