/**
 * Changes files on a thread of their own, so that an event loop goes on while its file system is frozen or its disk hangs.
 * foundation/runtime/src/queued-disk.ts says how they are used. Only Linux has the queue.
 *
 * Invariants:
 * 1. Each event loop has one thread, which runs its jobs in order.
 * 2. A job owns a copy of its bytes. The caller keeps the descriptor open until the job is done.
 * 3. Only a barrier wakes the event loop. The first failure of each descriptor is kept until it is taken.
 */

#include "system.h"

#include "arguments.h"
#include "functions.h"

#ifdef __linux__

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define STACK_BYTES (128 * 1024)
#define ZEROS_BYTES (64 * 1024)
/** How often a job is tried while the kernel answers EAGAIN or EINTR. */
#define ATTEMPTS_MAX 8
#define BRIEF_WAIT_NS 1000000
#define NS_PER_SECOND 1000000000

/** The first four are numbered as in src/index.ts. */
enum kind { JOB_WRITE, JOB_ALLOCATE, JOB_TRUNCATE, JOB_CREATE, JOB_CALL, JOB_BARRIER };
static const char *const operations[] = {"write", "fallocate", "ftruncate", "open"};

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
  /** Only the loop uses `barriers`. `completions` keeps the loop alive while it is above 0. */
  napi_threadsafe_function completions;
  size_t barriers;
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

static _Thread_local struct write_queue *queue;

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

/** The link to a descriptor's failed job, or to the end of the list. The caller holds the lock. */
static struct job **failure_of(struct write_queue *own, int fd) {
  struct job **link = &own->failed;
  while (*link != NULL && (*link)->fd != fd) link = &(*link)->next;
  return link;
}

static void run_job(struct write_queue *own, struct job *job) {
  if (job->kind == JOB_CALL) job->call(job->data);
  for (int attempts = 0; job->kind < JOB_CALL && attempts < ATTEMPTS_MAX; attempts++) {
    job->error = change_file(job);
    if (job->error != EAGAIN && job->error != EINTR) break;
  }
  pthread_mutex_lock(&own->lock);
  own->held_bytes -= job->data_bytes;
  bool is_drained = ++own->done == own->queued;
  bool is_kept = job->error != 0 && *failure_of(own, job->fd) == NULL;
  if (is_kept) {
    struct job *smaller = realloc(job, sizeof *job);
    if (smaller != NULL) job = smaller;
    job->next = own->failed;
    own->failed = job;
  }
  pthread_mutex_unlock(&own->lock);
  if (is_drained) pthread_cond_signal(&own->drained);
  if (is_kept) return;
  if (job->kind == JOB_BARRIER) napi_call_threadsafe_function(own->completions, job->deferred, napi_tsfn_nonblocking);
  free(job);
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

/** Resolves a barrier's promise, on the event loop. If `env` is NULL, the loop has ended. */
static void settle_barrier(napi_env env, napi_value unused, void *context, void *deferred) {
  (void)unused, (void)context;
  if (env == NULL || queue == NULL) return;
  if (--queue->barriers == 0) napi_unref_threadsafe_function(env, queue->completions);
  settle_system_call(env, deferred, "write", 0);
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
  queue = NULL;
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

static bool start_queue(napi_env env) {
  struct write_queue *own = malloc(sizeof *own);
  if (own == NULL) return false;
  *own = (struct write_queue){.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};
  pthread_condattr_t monotonic;
  pthread_condattr_init(&monotonic);
  pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
  pthread_cond_init(&own->drained, &monotonic);
  napi_value name;
  if (napi_create_string_utf8(env, "write", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, NULL, NULL, NULL, settle_barrier, &own->completions) != napi_ok ||
      napi_unref_threadsafe_function(env, own->completions) != napi_ok || !start_thread(own)) {
    free(own);
    return false;
  }
  queue = own;
  napi_add_env_cleanup_hook(env, close_queue, own);
  return true;
}

/** Queues a copy of `job` and of its data. Returns its number, or 0 if there is no queue or no memory. */
static int64_t push(struct job job, const void *data) {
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

bool queue_call(void (*call)(void *data), const void *data, size_t data_bytes) {
  return push((struct job){.kind = JOB_CALL, .call = call, .data_bytes = data_bytes}, data) > 0;
}

void drain_writes(void) {
  if (queue == NULL) return;
  pthread_mutex_lock(&queue->lock);
  while (queue->done < queue->queued) pthread_cond_wait(&queue->drained, &queue->lock);
  pthread_mutex_unlock(&queue->lock);
}

static napi_value number_value(napi_env env, int64_t number) {
  napi_value result;
  return napi_create_double(env, (double)number, &result) == napi_ok ? result : NULL;
}

/** startWrites(): whether this thread has a queue, which it starts if necessary. */
napi_value start_writes(napi_env env, napi_callback_info info) {
  (void)info;
  napi_value result;
  return napi_get_boolean(env, queue != NULL || start_queue(env), &result) == napi_ok ? result : NULL;
}

/** queueWrite(kind, fd, data, offset, length, heldBytesMax): the job's number. Blocks first if the queue holds too much. */
napi_value queue_write(napi_env env, napi_callback_info info) {
  napi_value values[6];
  struct job job = {0};
  struct bytes data;
  int64_t kind, held_bytes_max;
  if (!read_arguments(env, info, 6, values) || !read_integer(env, values[0], "kind", JOB_CREATE, &kind) ||
      !read_descriptor(env, values[1], &job.fd) || !read_bytes(env, values[2], "data", &data) ||
      !read_integer(env, values[3], "offset", SAFE_INTEGER_MAX, &job.offset) ||
      !read_integer(env, values[4], "length", SAFE_INTEGER_MAX, &job.length) ||
      !read_integer(env, values[5], "heldBytesMax", SAFE_INTEGER_MAX, &held_bytes_max)) {
    return NULL;
  }
  if (queue == NULL) return throw_internal(env, "queueWrite needs startWrites"), NULL;
  if (kind == JOB_CREATE && (data.length == 0 || data.data[data.length - 1] != 0)) {
    return throw_argument(env, "data", "a path that ends with a zero byte"), NULL;
  }
  pthread_mutex_lock(&queue->lock);
  bool is_full = queue->held_bytes > (size_t)held_bytes_max;
  pthread_mutex_unlock(&queue->lock);
  if (is_full) drain_writes();
  job.kind = (enum kind)kind;
  job.data_bytes = data.length;
  int64_t number = push(job, data.data);
  return number > 0 ? number_value(env, number) : (throw_system(env, operations[kind], ENOMEM), NULL);
}

/** writesDone(): the number of the last job that is done. */
napi_value writes_done(napi_env env, napi_callback_info info) {
  (void)info;
  if (queue == NULL) return number_value(env, 0);
  pthread_mutex_lock(&queue->lock);
  int64_t done = queue->done;
  pthread_mutex_unlock(&queue->lock);
  return number_value(env, done);
}

/** afterWrites(): a promise, resolved once the jobs that are queued now are done. */
napi_value after_writes(napi_env env, napi_callback_info info) {
  (void)info;
  napi_value promise;
  struct job barrier = {.kind = JOB_BARRIER};
  if (napi_create_promise(env, &barrier.deferred, &promise) != napi_ok) return NULL;
  if (push(barrier, NULL) == 0) {
    drain_writes();
    settle_system_call(env, barrier.deferred, "write", 0);
  } else if (queue->barriers++ == 0) {
    napi_ref_threadsafe_function(env, queue->completions);
  }
  return promise;
}

/** waitForWrites(): blocks until all jobs are done. */
napi_value wait_for_writes(napi_env env, napi_callback_info info) {
  (void)env, (void)info;
  drain_writes();
  return NULL;
}

/** waitBrieflyForWrites(): blocks for up to a millisecond, unless a job for which it has waited in vain is still queued. */
napi_value wait_briefly_for_writes(napi_env env, napi_callback_info info) {
  (void)env, (void)info;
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

/** takeWriteError(fd): the first error of the descriptor's jobs since the last call, or undefined. */
napi_value take_write_error(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int fd;
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &fd) || queue == NULL) return NULL;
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
