/**
 * Changes files on a thread of their own, so that an event loop goes on while its file system is frozen or its disk hangs.
 * foundation/runtime/src/write-threads.ts says how they are used. Only Linux has the queues.
 *
 * Invariants:
 * 1. A queue belongs to one event loop. It has one thread, which runs its jobs in order.
 * 2. A job owns a copy of its bytes. The caller keeps the descriptor open until the job is done.
 * 3. Only a job with a promise wakes the event loop. The first failure of each descriptor is kept until it is taken.
 */

#include "system.h"

#include "arguments.h"
#include "functions.h"

#ifdef __linux__

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#define QUEUES_MAX 64
#define STACK_BYTES (128 * 1024)
#define ZEROS_BYTES (64 * 1024)
/** How often a job is tried while the kernel answers EAGAIN or EINTR. */
#define ATTEMPTS_MAX 8
#define BRIEF_WAIT_NS 1000000
#define NS_PER_SECOND 1000000000

/** They are numbered as in src/index.ts. Those from JOB_BARRIER to JOB_LINK have a promise. */
enum kind {
  JOB_WRITE, JOB_ALLOCATE, JOB_TRUNCATE, JOB_CREATE,
  JOB_BARRIER, JOB_REMOVE, JOB_RENAME, JOB_MAKE_DIRECTORY, JOB_REMOVE_DIRECTORY, JOB_LINK,
  JOB_CALL,
};
static const char *const operations[] = {
    "write", "fallocate", "ftruncate", "open", "write", "unlink", "rename", "mkdir", "rmdir", "symlink",
};

struct job {
  struct job *next;
  enum kind kind;
  int fd;
  int error;
  /** For a creation, the user and group that get the file, unless they are 0. */
  int64_t offset;
  int64_t length;
  void (*call)(void *data);
  napi_deferred deferred;
  size_t data_bytes;
  _Alignas(max_align_t) uint8_t data[];
};

struct write_queue {
  /** Only the loop uses `promises`. `completions` keeps the loop alive while it is above 0. */
  napi_threadsafe_function completions;
  size_t promises;
  pthread_t thread;
  /** Guards the fields below. */
  pthread_mutex_t lock;
  pthread_cond_t wake;
  pthread_cond_t drained;
  struct job *first;
  struct job *last;
  struct job *failed;
  /** How many jobs have been queued and done, and the bytes that the others hold. */
  int64_t queued;
  int64_t done;
  size_t held_bytes;
  /** The last job that was queued when a brief wait ran out. */
  int64_t late;
  bool is_closing;
};

static _Thread_local struct write_queue *queues[QUEUES_MAX];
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

static int write_all(int fd, const uint8_t *source, size_t length, off_t offset) {
  for (size_t done = 0; done < length;) {
    ssize_t count = pwrite(fd, source + done, length - done, offset + (off_t)done);
    if (count <= 0) return count < 0 ? errno : EIO;
    done += (size_t)count;
  }
  return 0;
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
static int change_file(const struct job *job) {
  if (job->kind == JOB_CREATE) return create_file(job);
  if (job->kind == JOB_ALLOCATE) return allocate_range(job);
  if (job->kind == JOB_TRUNCATE) return ftruncate(job->fd, job->offset) < 0 ? errno : 0;
  return write_all(job->fd, job->data, job->data_bytes, job->offset);
}

/** Returns 0 or the errno value. The job's data are two paths. */
static int change_name(const struct job *job) {
  const char *first = (const char *)job->data, *second = first + strlen(first) + 1;
  int result = 0;
  if (job->kind == JOB_REMOVE) result = unlink(first);
  if (job->kind == JOB_RENAME) result = rename(first, second);
  if (job->kind == JOB_MAKE_DIRECTORY) result = mkdir(first, 0777);
  if (job->kind == JOB_REMOVE_DIRECTORY) result = rmdir(first);
  if (job->kind == JOB_LINK) result = symlink(first, second);
  return result < 0 ? errno : 0;
}

/** The link to a descriptor's failed job, or to the end of the list. The caller holds the lock. */
static struct job **failure_of(struct write_queue *own, int fd) {
  struct job **link = &own->failed;
  while (*link != NULL && (*link)->fd != fd) link = &(*link)->next;
  return link;
}

static void run_job(struct write_queue *own, struct job *job) {
  if (job->kind == JOB_CALL) job->call(job->data);
  for (int attempts = 0; job->kind < JOB_CALL && attempts < ATTEMPTS_MAX; attempts++) {
    job->error = job->deferred == NULL ? change_file(job) : change_name(job);
    if (job->error != EAGAIN && job->error != EINTR) break;
  }
  pthread_mutex_lock(&own->lock);
  own->held_bytes -= job->data_bytes;
  bool is_drained = ++own->done == own->queued;
  bool is_kept = job->error != 0 && job->deferred == NULL && *failure_of(own, job->fd) == NULL;
  if (is_kept) {
    struct job *smaller = realloc(job, sizeof *job);
    if (smaller != NULL) job = smaller;
    job->next = own->failed;
    own->failed = job;
  }
  pthread_mutex_unlock(&own->lock);
  if (is_drained) pthread_cond_signal(&own->drained);
  if (is_kept) return;
  if (job->deferred == NULL || napi_call_threadsafe_function(own->completions, job, napi_tsfn_nonblocking) != napi_ok) free(job);
}

static void *run_thread(void *data) {
  struct write_queue *own = data;
  pthread_setname_np(pthread_self(), "orbit-write");
  for (;;) {
    pthread_mutex_lock(&own->lock);
    while (own->first == NULL && !own->is_closing) pthread_cond_wait(&own->wake, &own->lock);
    struct job *job = own->first;
    if (job != NULL) own->first = job->next;
    pthread_mutex_unlock(&own->lock);
    if (job == NULL) return NULL;
    run_job(own, job);
  }
}

/** Settles a job's promise, on the event loop. If `env` is NULL, the loop has ended. */
static void settle_job(napi_env env, napi_value unused, void *slot, void *data) {
  (void)unused;
  struct write_queue *queue = *(struct write_queue **)slot;
  struct job *job = data;
  if (env != NULL && queue != NULL) {
    if (--queue->promises == 0) napi_unref_threadsafe_function(env, queue->completions);
    settle_system_call(env, job->deferred, operations[job->kind], job->error);
  }
  free(job);
}

/** Finishes the queued jobs. Node runs cleanup hooks in reverse order of registration, so `completions` still exists. */
static void close_queue(void *data) {
  struct write_queue *own = data;
  pthread_mutex_lock(&own->lock);
  own->is_closing = true;
  pthread_cond_signal(&own->wake);
  pthread_mutex_unlock(&own->lock);
  pthread_join(own->thread, NULL);
  for (struct job *job; (job = own->failed) != NULL; free(job)) own->failed = job->next;
  free(own);
  queues[--queue_count] = NULL;
}

static bool start_thread(struct write_queue *own) {
  pthread_attr_t attributes;
  if (pthread_attr_init(&attributes) != 0) return false;
  pthread_attr_setstacksize(&attributes, STACK_BYTES);
  // Block all signals in the new thread, so that Node's threads receive them.
  sigset_t all, previous;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &previous);
  bool is_started = pthread_create(&own->thread, &attributes, run_thread, own) == 0;
  pthread_sigmask(SIG_SETMASK, &previous, NULL);
  pthread_attr_destroy(&attributes);
  return is_started;
}

static void start_queue(napi_env env) {
  struct write_queue **slot = &queues[queue_count];
  struct write_queue *own = malloc(sizeof *own);
  if (own == NULL) return;
  *own = (struct write_queue){.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};
  pthread_condattr_t monotonic;
  pthread_condattr_init(&monotonic);
  pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
  pthread_cond_init(&own->drained, &monotonic);
  napi_value name;
  if (napi_create_string_utf8(env, "write", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, NULL, NULL, slot, settle_job, &own->completions) != napi_ok ||
      napi_unref_threadsafe_function(env, own->completions) != napi_ok || !start_thread(own)) {
    free(own);
    return;
  }
  queues[queue_count++] = own;
  napi_add_env_cleanup_hook(env, close_queue, own);
}

/** Queues a copy of `job` and of its data. Returns its number, or 0 if there is no queue or no memory. */
static int64_t push(struct write_queue *queue, struct job job, const void *data) {
  struct job *copy = queue == NULL ? NULL : malloc(sizeof job + job.data_bytes);
  if (copy == NULL) return 0;
  *copy = job;
  if (job.data_bytes > 0) memcpy(copy->data, data, job.data_bytes);
  pthread_mutex_lock(&queue->lock);
  if (queue->first == NULL) queue->first = copy;
  else queue->last->next = copy;
  queue->last = copy;
  queue->held_bytes += job.data_bytes;
  int64_t number = ++queue->queued;
  pthread_mutex_unlock(&queue->lock);
  pthread_cond_signal(&queue->wake);
  return number;
}

static struct write_queue *queue_at(int number) { return number > 0 && number <= queue_count ? queues[number - 1] : NULL; }

bool queue_call(int queue, void (*call)(void *data), const void *data, size_t data_bytes) {
  return push(queue_at(queue), (struct job){.kind = JOB_CALL, .call = call, .data_bytes = data_bytes}, data) > 0;
}

static void drain(struct write_queue *queue) {
  if (queue == NULL) return;
  pthread_mutex_lock(&queue->lock);
  while (queue->done < queue->queued) pthread_cond_wait(&queue->drained, &queue->lock);
  pthread_mutex_unlock(&queue->lock);
}

void drain_writes(int queue) { drain(queue_at(queue)); }

static napi_value number_value(napi_env env, int64_t number) {
  napi_value result;
  return napi_create_double(env, (double)number, &result) == napi_ok ? result : NULL;
}

/** Reads `count` arguments, of which the first is a queue. Returns that, or throws and returns NULL. */
static struct write_queue *read_queue(napi_env env, napi_callback_info info, size_t count, napi_value *values) {
  int64_t number;
  if (!read_arguments(env, info, count, values) || !read_integer(env, values[0], "queue", QUEUES_MAX, &number)) return NULL;
  if (queue_at((int)number) == NULL) throw_argument(env, "queue", "a number returned by startWrites");
  return queue_at((int)number);
}

/** startWrites(): the number of a new queue. If none can be started, that of the newest, or 0. */
napi_value start_writes(napi_env env, napi_callback_info info) {
  (void)info;
  if (queue_count < QUEUES_MAX) start_queue(env);
  return number_value(env, queue_count);
}

/** queueWrite(queue, kind, fd, data, offset, length, heldBytesMax): the job's number. Blocks first if the queue holds too much. */
napi_value queue_write(napi_env env, napi_callback_info info) {
  napi_value values[7];
  struct job job = {0};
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
  pthread_mutex_lock(&queue->lock);
  bool is_full = queue->held_bytes > (size_t)held_bytes_max;
  pthread_mutex_unlock(&queue->lock);
  if (is_full) drain(queue);
  job.kind = (enum kind)kind;
  job.data_bytes = data.length;
  int64_t number = push(queue, job, data.data);
  return number > 0 ? number_value(env, number) : (throw_system(env, operations[kind], ENOMEM), NULL);
}

/** writesDone(queue): the number of the last job that is done. */
napi_value writes_done(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct write_queue *queue = read_queue(env, info, 1, values);
  if (queue == NULL) return NULL;
  pthread_mutex_lock(&queue->lock);
  int64_t done = queue->done;
  pthread_mutex_unlock(&queue->lock);
  return number_value(env, done);
}

/** afterWrites(queue, kind, paths): a promise of a job that runs after those that are queued now. */
napi_value after_writes(napi_env env, napi_callback_info info) {
  napi_value values[3], promise;
  struct bytes paths;
  int64_t kind;
  struct write_queue *queue = read_queue(env, info, 3, values);
  if (queue == NULL || !read_integer(env, values[1], "kind", JOB_LINK, &kind) || !read_bytes(env, values[2], "paths", &paths)) {
    return NULL;
  }
  size_t zeros = 0;
  for (size_t i = 0; i < paths.length; i++) zeros += paths.data[i] == 0;
  if (zeros != 2) return throw_argument(env, "paths", "two paths that each end with a zero byte"), NULL;
  struct job job = {.kind = (enum kind)kind, .data_bytes = paths.length};
  if (napi_create_promise(env, &job.deferred, &promise) != napi_ok) return NULL;
  if (push(queue, job, paths.data) == 0) {
    drain(queue);
    settle_system_call(env, job.deferred, operations[kind], kind == JOB_BARRIER ? 0 : ENOMEM);
  } else if (queue->promises++ == 0) {
    napi_ref_threadsafe_function(env, queue->completions);
  }
  return promise;
}

/** waitForWrites(queue): blocks until all jobs are done. */
napi_value wait_for_writes(napi_env env, napi_callback_info info) {
  napi_value values[1];
  drain(read_queue(env, info, 1, values));
  return NULL;
}

/** waitBrieflyForWrites(queue): blocks for up to a millisecond, unless a job for which it has waited in vain is still queued. */
napi_value wait_briefly_for_writes(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct write_queue *queue = read_queue(env, info, 1, values);
  if (queue == NULL) return NULL;
  struct timespec end;
  clock_gettime(CLOCK_MONOTONIC, &end);
  end.tv_sec += (end.tv_nsec + BRIEF_WAIT_NS) / NS_PER_SECOND;
  end.tv_nsec = (end.tv_nsec + BRIEF_WAIT_NS) % NS_PER_SECOND;
  pthread_mutex_lock(&queue->lock);
  while (queue->done >= queue->late && queue->done < queue->queued) {
    if (pthread_cond_timedwait(&queue->drained, &queue->lock, &end) != 0) queue->late = queue->queued;
  }
  pthread_mutex_unlock(&queue->lock);
  return NULL;
}

/** takeWriteError(queue, fd): the first error of the descriptor's jobs since the last call, or undefined. */
napi_value take_write_error(napi_env env, napi_callback_info info) {
  napi_value values[2];
  int fd;
  struct write_queue *queue = read_queue(env, info, 2, values);
  if (queue == NULL || !read_descriptor(env, values[1], &fd)) return NULL;
  pthread_mutex_lock(&queue->lock);
  struct job **link = failure_of(queue, fd), *job = *link;
  if (job != NULL) *link = job->next;
  pthread_mutex_unlock(&queue->lock);
  if (job == NULL) return NULL;
  napi_value error = make_system_error(env, operations[job->kind], job->error);
  free(job);
  return error;
}

#else

static napi_value unsupported(napi_env env, napi_callback_info info) { return (void)env, (void)info, NULL; }

napi_value start_writes(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value queue_write(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value writes_done(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value after_writes(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value wait_for_writes(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value wait_briefly_for_writes(napi_env env, napi_callback_info info) { return unsupported(env, info); }
napi_value take_write_error(napi_env env, napi_callback_info info) { return unsupported(env, info); }

#endif
