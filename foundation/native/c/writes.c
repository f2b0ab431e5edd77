/**
 * Changes files on a thread of their own, so that an event loop goes on while its file system is frozen or its disk hangs.
 * foundation/runtime/src/write-threads.ts says how they are used. Only Linux has the queues.
 *
 * A queue has one thread that changes files in order, and others that change names: freeing a large file would delay commits
 * on the first, and a frozen volume could take all of libuv's threads.
 */

#include "system.h"

#include "functions.h"
#include "pool.h"

#ifdef __linux__

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define QUEUES_MAX 64
#define NAME_THREADS_MAX 4
#define ZEROS_BYTES (64 * 1024)
/** How often a job is tried while the kernel answers EAGAIN or EINTR. */
#define ATTEMPTS_MAX 8
#define BRIEF_WAIT_NS 1000000
#define NS_PER_SECOND 1000000000

/** They are numbered as in src/index.ts. Those from JOB_BARRIER on have a promise. */
enum kind {
  JOB_WRITE, JOB_ALLOCATE, JOB_TRUNCATE, JOB_CREATE,
  JOB_BARRIER, JOB_REMOVE, JOB_RENAME, JOB_MAKE_DIRECTORY, JOB_REMOVE_DIRECTORY, JOB_LINK,
};
static const char *const operations[] = {
    "write", "fallocate", "ftruncate", "open", "write", "unlink", "rename", "mkdir", "rmdir", "symlink",
};

struct write_queue {
  struct pool *files;
  struct pool *names;
  /** The last job that was queued when a brief wait ran out. */
  int64_t late;
};

static _Thread_local struct write_queue queues[QUEUES_MAX];
static _Thread_local int queue_count;

/** The new file takes over the descriptor that the caller has reserved for it. */
static int create_file(const struct job *job) {
  int fd = open((const char *)job->data, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return errno;
  // A file system without owners refuses this, which does no harm.
  if (job->offset != 0) (void)!fchown(fd, (uid_t)job->offset, (gid_t)job->length);
  int error = dup3(fd, job->fd, O_CLOEXEC) < 0 ? errno : 0;
  close(fd);
  return error;
}

/** Writes zeros where the file system cannot allocate. musl's posix_fallocate would fail there. */
static int allocate_range(const struct job *job) {
  static uint8_t zeros[ZEROS_BYTES];
  if (fallocate(job->fd, 0, job->offset, job->length) == 0) return 0;
  if (errno != EOPNOTSUPP && errno != ENOSYS) return errno;
  int error = 0;
  for (int64_t done = 0; done < job->length && error == 0; done += ZEROS_BYTES) {
    int64_t rest = job->length - done;
    error = write_all(job->fd, zeros, rest < ZEROS_BYTES ? (size_t)rest : ZEROS_BYTES, job->offset + done);
  }
  return error;
}

/** Returns 0 or the errno value. */
static int change(const struct job *job) {
  const char *path = (const char *)job->data;
  switch (job->kind) {
  case JOB_WRITE: return write_all(job->fd, job->data, job->data_bytes, job->offset);
  case JOB_ALLOCATE: return allocate_range(job);
  case JOB_TRUNCATE: return ftruncate(job->fd, job->offset) < 0 ? errno : 0;
  case JOB_CREATE: return create_file(job);
  case JOB_REMOVE: return unlink(path) < 0 ? errno : 0;
  case JOB_RENAME: return rename(path, path + strlen(path) + 1) < 0 ? errno : 0;
  case JOB_MAKE_DIRECTORY: return mkdir(path, 0777) < 0 ? errno : 0;
  case JOB_REMOVE_DIRECTORY: return rmdir(path) < 0 ? errno : 0;
  case JOB_LINK: return symlink(path, path + strlen(path) + 1) < 0 ? errno : 0;
  default: return 0;
  }
}

static int run_change(struct job *job) {
  for (int attempts = 1;; attempts++) {
    int error = change(job);
    if ((error != EAGAIN && error != EINTR) || attempts == ATTEMPTS_MAX) return error;
  }
}

struct pool *pool_of_queue(int queue) { return queue > 0 && queue <= queue_count ? queues[queue - 1].files : NULL; }

static void forget_queue(void *queue) { queue_count = (int)((struct write_queue *)queue - queues); }

/** Reads `count` arguments, of which the first is a queue. Returns that, or throws and returns NULL. */
static struct write_queue *read_queue(napi_env env, napi_callback_info info, size_t count, napi_value *values) {
  int64_t number;
  if (!read_arguments(env, info, count, values) || !read_integer(env, values[0], "queue", QUEUES_MAX, &number)) return NULL;
  if (pool_of_queue((int)number) == NULL) return throw_argument(env, "queue", "a number returned by startWrites"), NULL;
  return &queues[number - 1];
}

/** startWrites(): the number of a new queue, or of the last one that there may be. */
napi_value start_writes(napi_env env, napi_callback_info info) {
  (void)info;
  if (queue_count == QUEUES_MAX) return number_value(env, queue_count);
  struct write_queue *queue = &queues[queue_count];
  *queue = (struct write_queue){.files = create_pool(env, "orbit-write", 1), .names = create_pool(env, "orbit-names", NAME_THREADS_MAX)};
  if (queue->files == NULL || queue->names == NULL) return throw_system(env, "write", ENOMEM), NULL;
  napi_add_env_cleanup_hook(env, forget_queue, queue);
  return number_value(env, ++queue_count);
}

/** queueWrite(queue, kind, fd, data, offset, length, heldBytesMax): the job's number. Blocks first if the queue holds too much. */
napi_value queue_write(napi_env env, napi_callback_info info) {
  napi_value values[7];
  struct job job = {.run = run_change};
  struct bytes data;
  int64_t kind, held_bytes_max;
  struct write_queue *queue = read_queue(env, info, 7, values);
  if (queue == NULL || !read_integer(env, values[1], "kind", JOB_CREATE, &kind) ||
      !read_descriptor(env, values[2], &job.fd) || !read_bytes(env, values[3], "data", &data) ||
      !read_integer(env, values[4], "offset", SAFE_INTEGER_MAX, &job.offset) ||
      !read_integer(env, values[5], "length", SAFE_INTEGER_MAX, &job.length) ||
      !read_integer(env, values[6], "heldBytesMax", SAFE_INTEGER_MAX, &held_bytes_max)) {
    return NULL;
  }
  if (kind == JOB_CREATE && (data.length == 0 || data.data[data.length - 1] != 0)) {
    return throw_argument(env, "data", "a path that ends with a zero byte"), NULL;
  }
  if (queue->files->held_bytes > (size_t)held_bytes_max) drain_pool(queue->files);
  job.kind = (int)kind;
  job.operation = operations[kind];
  job.data_bytes = data.length;
  if (!push_job(queue->files, job, data.data)) return throw_system(env, job.operation, ENOMEM), NULL;
  return number_value(env, queue->files->queued);
}

/** writesDone(queue): the number of the last job that is done. */
napi_value writes_done(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct write_queue *queue = read_queue(env, info, 1, values);
  return queue == NULL ? NULL : number_value(env, queue->files->done);
}

/** promiseJob(queue, kind, paths): a promise of a change of a name, or of a barrier behind the changes of files. */
napi_value promise_write_job(napi_env env, napi_callback_info info) {
  napi_value values[3];
  struct bytes paths;
  int64_t kind;
  struct write_queue *queue = read_queue(env, info, 3, values);
  if (queue == NULL || !read_integer(env, values[1], "kind", JOB_LINK, &kind) || !read_bytes(env, values[2], "paths", &paths)) {
    return NULL;
  }
  size_t zeros = 0;
  for (size_t i = 0; i < paths.length; i++) zeros += paths.data[i] == 0;
  if (kind < JOB_BARRIER) return throw_argument(env, "kind", "a job with a promise"), NULL;
  if (zeros != 2) return throw_argument(env, "paths", "two paths that each end with a zero byte"), NULL;
  struct job job = {.run = run_change, .operation = operations[kind], .kind = (int)kind, .data_bytes = paths.length};
  return promise_job(env, kind == JOB_BARRIER ? queue->files : queue->names, job, paths.data);
}

/** waitForWrites(queue): blocks until all jobs are done. */
napi_value wait_for_writes(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct write_queue *queue = read_queue(env, info, 1, values);
  if (queue != NULL) drain_pool(queue->files);
  return NULL;
}

/** waitBrieflyForWrites(queue): blocks for up to a millisecond, unless a job for which it has waited in vain is still queued. */
napi_value wait_briefly_for_writes(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct write_queue *queue = read_queue(env, info, 1, values);
  if (queue == NULL) return NULL;
  struct pool *pool = queue->files;
  struct timespec end;
  clock_gettime(CLOCK_MONOTONIC, &end);
  end.tv_sec += (end.tv_nsec + BRIEF_WAIT_NS) / NS_PER_SECOND;
  end.tv_nsec = (end.tv_nsec + BRIEF_WAIT_NS) % NS_PER_SECOND;
  pthread_mutex_lock(&pool->lock);
  while (pool->done >= queue->late && pool->done < pool->queued) {
    if (pthread_cond_timedwait(&pool->drained, &pool->lock, &end) != 0) queue->late = pool->queued;
  }
  pthread_mutex_unlock(&pool->lock);
  return NULL;
}

/** takeWriteError(queue, fd): the first error of the descriptor's jobs since the last call, or undefined. */
napi_value take_write_error(napi_env env, napi_callback_info info) {
  napi_value values[2];
  int fd;
  struct write_queue *queue = read_queue(env, info, 2, values);
  if (queue == NULL || !read_descriptor(env, values[1], &fd)) return NULL;
  struct job *job = take_failure(queue->files, fd);
  if (job == NULL) return NULL;
  napi_value error = make_system_error(env, operations[job->kind], job->error);
  free(job);
  return error;
}

#endif
