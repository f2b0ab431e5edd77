/** The thread pools that pool.h describes. */

#include "system.h"

#include "functions.h"
#include "pool.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

#define STACK_BYTES (256 * 1024)

/** The link to a descriptor's failed job, or to the end of the list. The caller holds the lock. */
static struct job **failure_of(struct pool *pool, int fd) {
  struct job **link = &pool->failed;
  while (*link != NULL && (*link)->fd != fd) link = &(*link)->next;
  return link;
}

struct job *take_failure(struct pool *pool, int fd) {
  pthread_mutex_lock(&pool->lock);
  struct job **link = failure_of(pool, fd), *job = *link;
  if (job != NULL) *link = job->next;
  pthread_mutex_unlock(&pool->lock);
  return job;
}

/** Waits for a job and runs it. Returns false once the pool is closing and has none left. */
static bool run_next(struct pool *pool) {
  pthread_mutex_lock(&pool->lock);
  while (pool->first == NULL && !pool->is_closing) pthread_cond_wait(&pool->wake, &pool->lock);
  struct job *job = pool->first;
  if (job != NULL) pool->first = job->next;
  pthread_mutex_unlock(&pool->lock);
  if (job == NULL) return false;

  job->error = job->run(job);
  pthread_mutex_lock(&pool->lock);
  pool->held_bytes -= job->data_bytes;
  bool is_drained = ++pool->done == pool->queued;
  bool is_kept = job->error != 0 && job->deferred == NULL && *failure_of(pool, job->fd) == NULL;
  if (is_kept) {
    struct job *smaller = realloc(job, sizeof *job);
    if (smaller != NULL) job = smaller;
    job->next = pool->failed;
    pool->failed = job;
  }
  pthread_mutex_unlock(&pool->lock);
  if (is_drained) pthread_cond_signal(&pool->drained);
  if (is_kept) return true;
  if (job->deferred == NULL || napi_call_threadsafe_function(pool->completions, job, napi_tsfn_nonblocking) != napi_ok) free(job);
  return true;
}

static void *run_thread(void *data) {
  struct pool *pool = data;
#ifdef __linux__
  pthread_setname_np(pthread_self(), pool->name);
#endif
  while (run_next(pool)) continue;
  return NULL;
}

bool start_thread(pthread_t *thread, void *(*run)(void *data), void *data) {
  pthread_attr_t attributes;
  if (pthread_attr_init(&attributes) != 0) return false;
  pthread_attr_setstacksize(&attributes, STACK_BYTES);
#ifndef _WIN32
  // Block all signals in the new thread, so that Node's threads receive them.
  sigset_t all, previous;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &previous);
#endif
  bool is_started = pthread_create(thread, &attributes, run, data) == 0;
#ifndef _WIN32
  pthread_sigmask(SIG_SETMASK, &previous, NULL);
#endif
  pthread_attr_destroy(&attributes);
  return is_started;
}

bool push_job(struct pool *pool, struct job job, const void *data) {
  struct job *copy = malloc(sizeof job + job.data_bytes);
  if (copy == NULL) return false;
  *copy = job;
  if (job.data_bytes > 0) memcpy(copy->data, data, job.data_bytes);
  pthread_mutex_lock(&pool->lock);
  if (pool->first == NULL) pool->first = copy;
  else pool->last->next = copy;
  pool->last = copy;
  pool->held_bytes += job.data_bytes;
  bool needs_thread = ++pool->queued - pool->done > pool->thread_count && pool->thread_count < pool->threads_max;
  if (needs_thread && start_thread(&pool->threads[pool->thread_count], run_thread, pool)) pool->thread_count++;
  pthread_mutex_unlock(&pool->lock);
  // Blocking is better than failing the store.
  if (pool->thread_count == 0) run_next(pool);
  else pthread_cond_signal(&pool->wake);
  return true;
}

napi_value promise_job(napi_env env, struct pool *pool, struct job job, const void *data) {
  napi_value promise;
  if (napi_create_promise(env, &job.deferred, &promise) != napi_ok) return throw_internal(env, "a job could not be started"), NULL;
  if (!push_job(pool, job, data)) {
    // Whoever waited for the earlier jobs may now close their descriptor.
    drain_pool(pool);
    settle_system_call(env, job.deferred, job.operation, ENOMEM);
  } else if (pool->promises++ == 0) {
    napi_ref_threadsafe_function(env, pool->completions);
  }
  return promise;
}

void drain_pool(struct pool *pool) {
  pthread_mutex_lock(&pool->lock);
  while (pool->done < pool->queued) pthread_cond_wait(&pool->drained, &pool->lock);
  pthread_mutex_unlock(&pool->lock);
}

/** Runs on the event loop. If `env` is NULL, the loop has ended and the pool must not be used. */
static void settle_job(napi_env env, napi_value unused, void *context, void *data) {
  (void)unused;
  struct pool *pool = context;
  struct job *job = data;
  if (env != NULL) {
    if (--pool->promises == 0) napi_unref_threadsafe_function(env, pool->completions);
    settle_system_call(env, job->deferred, job->operation, job->error);
  }
  free(job);
}

/** Node runs cleanup hooks in reverse order of registration, so `completions` still exists. */
static void close_pool(void *data) {
  struct pool *pool = data;
  pthread_mutex_lock(&pool->lock);
  pool->is_closing = true;
  pthread_cond_broadcast(&pool->wake);
  pthread_mutex_unlock(&pool->lock);
  for (int i = 0; i < pool->thread_count; i++) pthread_join(pool->threads[i], NULL);
  for (struct job *job; (job = pool->failed) != NULL; free(job)) pool->failed = job->next;
}

static void free_pool(napi_env env, void *data, void *hint) {
  (void)env, (void)hint;
  struct pool *pool = data;
  pthread_cond_destroy(&pool->wake);
  pthread_cond_destroy(&pool->drained);
  pthread_mutex_destroy(&pool->lock);
  free(pool);
}

struct pool *create_pool(napi_env env, const char *name, int threads_max) {
  struct pool *pool = calloc(1, sizeof *pool);
  if (pool == NULL) return NULL;
  pool->name = name;
  pool->threads_max = threads_max;
  pthread_condattr_t attributes;
  pthread_condattr_init(&attributes);
#ifdef __linux__
  pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
#endif
  pthread_mutex_init(&pool->lock, NULL);
  pthread_cond_init(&pool->wake, NULL);
  pthread_cond_init(&pool->drained, &attributes);
  napi_value label;
  if (napi_create_string_utf8(env, name, NAPI_AUTO_LENGTH, &label) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, label, 0, 1, pool, free_pool, pool, settle_job, &pool->completions) != napi_ok) {
    free_pool(env, pool, NULL);
    return NULL;
  }
  napi_unref_threadsafe_function(env, pool->completions);
  return napi_add_env_cleanup_hook(env, close_pool, pool) == napi_ok ? pool : NULL;
}
