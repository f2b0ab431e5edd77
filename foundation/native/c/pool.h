/**
 * Threads that make blocking system calls for one event loop. A pool starts a thread whenever more jobs are waiting than
 * threads are idle, and one with a single thread runs its jobs in order. If no thread can be started, the caller runs the job.
 *
 * Invariants:
 * 1. A job owns a copy of its data. The caller keeps the descriptor open until the job is done.
 * 2. Only a job with a promise wakes the event loop. Of the others, the first failure of each descriptor is kept.
 */
#ifndef ORBITKV_POOL_H
#define ORBITKV_POOL_H

#include "arguments.h"

#include <pthread.h>

#define POOL_THREADS_MAX 32

struct job {
  struct job *next;
  /** Returns 0 or the errno value. */
  int (*run)(struct job *job);
  const char *operation;
  int kind;
  int fd;
  int error;
  int64_t offset;
  int64_t length;
  napi_deferred deferred;
  size_t data_bytes;
  _Alignas(max_align_t) uint8_t data[];
};

struct pool {
  const char *name;
  int threads_max;
  /** Only the loop uses the next four fields. `completions` keeps the loop alive while `promises` is above 0. */
  napi_threadsafe_function completions;
  size_t promises;
  int thread_count;
  pthread_t threads[POOL_THREADS_MAX];
  /** Guards the fields below. */
  pthread_mutex_t lock;
  pthread_cond_t wake;
  pthread_cond_t drained;
  struct job *first;
  struct job *last;
  struct job *failed;
  /** How many jobs have been queued and done, and the bytes that the others hold. They can be read without the lock. */
  _Atomic int64_t queued;
  _Atomic int64_t done;
  _Atomic size_t held_bytes;
  bool is_closing;
};

bool start_thread(pthread_t *thread, void *(*run)(void *data), void *data);
/** Returns NULL on failure. When the loop ends, the pool finishes its jobs and is freed. */
struct pool *create_pool(napi_env env, const char *name, int threads_max);
/** Queues a copy of `job` and of its data. Returns false if there is no memory. */
bool push_job(struct pool *pool, struct job job, const void *data);
/** Like `push_job`, but returns a promise of the job's outcome. */
napi_value promise_job(napi_env env, struct pool *pool, struct job job, const void *data);
/** Blocks until all jobs are done. */
void drain_pool(struct pool *pool);
/** Returns the kept failure of a descriptor, which the caller must free, or NULL. */
struct job *take_failure(struct pool *pool, int fd);

/** The pool with which native.c has registered the function that is being called. */
static inline struct pool *pool_of_call(napi_env env, napi_callback_info info) {
  void *pool = NULL;
  napi_get_cb_info(env, info, NULL, NULL, NULL, &pool);
  return pool;
}

#endif
