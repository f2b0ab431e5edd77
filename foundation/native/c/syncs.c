/**
 * Runs fdatasync on dedicated threads. In libuv's pool, all commits of a process would compete for four threads with
 * each other, with disk reads and with password hashing.
 *
 * Each event loop has a pool, which starts a thread whenever more syncs are waiting than threads are idle. The caller
 * keeps the descriptor open until the promise has settled.
 */

#include "system.h"

#include "arguments.h"
#include "functions.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#define THREADS_MAX 32
#define STACK_BYTES (256 * 1024)

struct sync {
  struct sync *next;
  int fd;
  int error;
  napi_deferred deferred;
};

struct sync_pool {
  /**
   * Only the event loop's thread uses the next four fields. `completions` keeps the loop alive while `unsettled` is
   * above 0.
   */
  napi_threadsafe_function completions;
  size_t unsettled;
  size_t thread_count;
  pthread_t threads[THREADS_MAX];
  /** Guards the fields below. */
  pthread_mutex_t lock;
  pthread_cond_t wake;
  struct sync *first;
  struct sync *last;
  /** The number of syncs that are queued or running. */
  size_t unfinished;
  bool is_closing;
};

/** Flushes a file to stable storage. Returns 0 on success, or the errno value. */
static int sync_descriptor(int fd) {
  int result;
  do {
#if defined(__APPLE__)
    // On macOS, fsync does not flush the drive's own cache.
    result = fcntl(fd, F_FULLFSYNC);
    // Network and FUSE file systems lack F_FULLFSYNC, so fall back to fsync there. An I/O error must not be retried,
    // because a second sync could hide lost writes.
    if (result < 0 && (errno == ENOTSUP || errno == EINVAL || errno == ENOTTY)) result = fsync(fd);
#else
    result = fdatasync(fd);
#endif
  } while (result < 0 && errno == EINTR);
  return result < 0 ? errno : 0;
}

/** Waits for a queued sync and dequeues it. Returns NULL once the pool is closing. */
static struct sync *take_sync(struct sync_pool *pool) {
  pthread_mutex_lock(&pool->lock);
  while (pool->first == NULL && !pool->is_closing) pthread_cond_wait(&pool->wake, &pool->lock);
  struct sync *sync = pool->is_closing ? NULL : pool->first;
  if (sync != NULL) pool->first = sync->next;
  pthread_mutex_unlock(&pool->lock);
  return sync;
}

static void *run_thread(void *data) {
  struct sync_pool *pool = data;
#if defined(__linux__)
  pthread_setname_np(pthread_self(), "orbit-sync");
#endif
  for (struct sync *sync; (sync = take_sync(pool)) != NULL;) {
    sync->error = sync_descriptor(sync->fd);
    pthread_mutex_lock(&pool->lock);
    pool->unfinished--;
    pthread_mutex_unlock(&pool->lock);
    if (napi_call_threadsafe_function(pool->completions, sync, napi_tsfn_nonblocking) != napi_ok) free(sync);
  }
  return NULL;
}

/** Adds a thread to the pool. A failure is ignored: the existing threads, or else the caller, run the sync. */
static void start_thread(struct sync_pool *pool) {
  pthread_attr_t attributes;
  if (pthread_attr_init(&attributes) != 0) return;
  pthread_attr_setstacksize(&attributes, STACK_BYTES);
#ifndef _WIN32
  // Block all signals in the new thread, so that Node's threads receive them.
  sigset_t all, previous;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &previous);
#endif
  if (pthread_create(&pool->threads[pool->thread_count], &attributes, run_thread, pool) == 0) pool->thread_count++;
#ifndef _WIN32
  pthread_sigmask(SIG_SETMASK, &previous, NULL);
#endif
  pthread_attr_destroy(&attributes);
}

/**
 * Settles the promise of a finished sync, on the event loop. If `env` is NULL, the loop has ended and the pool must not
 * be used.
 */
static void settle_sync(napi_env env, napi_value unused, void *context, void *data) {
  (void)unused;
  struct sync_pool *pool = context;
  struct sync *sync = data;
  if (env != NULL) {
    if (--pool->unsettled == 0) napi_unref_threadsafe_function(env, pool->completions);
    settle_system_call(env, sync->deferred, "fdatasync", sync->error);
  }
  free(sync);
}

/**
 * Stops the pool's threads, waiting for running syncs to finish. Node runs cleanup hooks in reverse order of
 * registration, so `completions` still exists at this point.
 */
static void close_pool(void *data) {
  struct sync_pool *pool = data;
  pthread_mutex_lock(&pool->lock);
  pool->is_closing = true;
  pthread_cond_broadcast(&pool->wake);
  pthread_mutex_unlock(&pool->lock);
  for (size_t i = 0; i < pool->thread_count; i++) pthread_join(pool->threads[i], NULL);
  for (struct sync *sync = pool->first, *next; sync != NULL; sync = next) {
    next = sync->next;
    free(sync);
  }
}

static void free_pool(napi_env env, void *data, void *hint) {
  (void)env;
  (void)hint;
  struct sync_pool *pool = data;
  pthread_cond_destroy(&pool->wake);
  pthread_mutex_destroy(&pool->lock);
  free(pool);
}

struct sync_pool *prepare_syncs(napi_env env) {
  struct sync_pool *pool = calloc(1, sizeof *pool);
  if (pool == NULL) return NULL;
  pthread_mutex_init(&pool->lock, NULL);
  pthread_cond_init(&pool->wake, NULL);
  napi_value name;
  if (napi_create_string_utf8(env, "fdatasync", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, pool, free_pool, pool, settle_sync,
                                      &pool->completions) != napi_ok) {
    free_pool(env, pool, NULL);
    return NULL;
  }
  napi_unref_threadsafe_function(env, pool->completions);
  return napi_add_env_cleanup_hook(env, close_pool, pool) == napi_ok ? pool : NULL;
}

/** fdatasync(fd): a promise, resolved once every write that was complete before the call is on the disk. */
napi_value sync_data(napi_env env, napi_callback_info info) {
  napi_value values[1], promise;
  int fd;
  void *data;
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &fd)) return NULL;
  struct sync *sync = calloc(1, sizeof *sync);
  if (sync == NULL || napi_get_cb_info(env, info, NULL, NULL, NULL, &data) != napi_ok ||
      napi_create_promise(env, &sync->deferred, &promise) != napi_ok) {
    free(sync);
    throw_internal(env, "a sync could not be started");
    return NULL;
  }
  struct sync_pool *pool = data;
  sync->fd = fd;
  pthread_mutex_lock(&pool->lock);
  if (pool->unfinished >= pool->thread_count && pool->thread_count < THREADS_MAX) start_thread(pool);
  if (pool->thread_count == 0) {
    // No thread could be started, so sync on the event loop. Blocking is better than failing the store.
    pthread_mutex_unlock(&pool->lock);
    settle_system_call(env, sync->deferred, "fdatasync", sync_descriptor(fd));
    free(sync);
    return promise;
  }
  if (pool->first == NULL) pool->first = sync;
  else pool->last->next = sync;
  pool->last = sync;
  pool->unfinished++;
  pthread_mutex_unlock(&pool->lock);
  pthread_cond_signal(&pool->wake);
  if (pool->unsettled++ == 0) napi_ref_threadsafe_function(env, pool->completions);
  return promise;
}

/** fdatasyncNow(fd): syncs on the calling thread. */
napi_value sync_data_now(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int fd;
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &fd)) return NULL;
  int error = sync_descriptor(fd);
  if (error != 0) throw_system(env, "fdatasync", error);
  return NULL;
}
