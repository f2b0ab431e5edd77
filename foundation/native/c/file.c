/**
 * File I/O, allocation and locking by file descriptor.
 *
 * The caller owns the descriptor and must keep it open until any pending promise settles. Otherwise its number could be
 * reused for another file. Syncs have their own pool: in libuv's, all commits of a process would compete for four threads.
 */

#include "system.h"

#include "functions.h"
#include "pool.h"

#include <math.h>
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
#endif

/** The arguments that reading and writing share: (fd, bytes, start, length, offset). */
struct transfer {
  int fd;
  uint8_t *data;
  size_t length;
  off_t offset;
};

static bool read_transfer(napi_env env, napi_callback_info info, const char *name, struct transfer *out) {
  napi_value values[5];
  if (!read_arguments(env, info, 5, values)) return false;
  struct bytes bytes;
  size_t start;
  int64_t offset;
  if (!read_descriptor(env, values[0], &out->fd)) return false;
  if (!read_bytes(env, values[1], name, &bytes)) return false;
  if (!read_span(env, values[2], values[3], &bytes, &start, &out->length)) return false;
  if (!read_integer(env, values[4], "offset", SAFE_INTEGER_MAX, &offset)) return false;
  out->data = bytes.data + start;
  out->offset = (off_t)offset;
  return true;
}

/**
 * read(fd, target, start, length, offset): how many bytes were read, fewer than `length` only at the end of the file.
 */
napi_value read_file(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_transfer(env, info, "target", &transfer)) return NULL;
  size_t done = 0;
  while (done < transfer.length) {
    ssize_t count = pread(transfer.fd, transfer.data + done, transfer.length - done, transfer.offset + (off_t)done);
    if (count < 0) {
      if (errno == EINTR) continue;
      throw_system(env, "read", errno);
      return NULL;
    }
    if (count == 0) break;
    done += (size_t)count;
  }
  return number_value(env, (double)done);
}

/** readNoWait: like read, but returns -1 if any byte is not in the page cache or the system cannot tell. */
napi_value read_no_wait(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_transfer(env, info, "target", &transfer)) return NULL;
#ifdef __linux__
  size_t done = 0;
  while (done < transfer.length) {
    struct iovec part = {transfer.data + done, transfer.length - done};
    // Older versions of musl have no preadv2. The kernel takes the offset as two words, of which 64-bit systems use one.
    off_t offset = transfer.offset + (off_t)done;
    ssize_t count = syscall(SYS_preadv2, transfer.fd, &part, 1, (long)offset, (long)(offset >> 32), RWF_NOWAIT);
    if (count < 0) {
      if (errno == EINTR) continue;
      if (errno == EAGAIN || errno == EOPNOTSUPP || errno == ENOSYS) return number_value(env, -1);
      throw_system(env, "read", errno);
      return NULL;
    }
    if (count == 0) break;
    done += (size_t)count;
  }
  return number_value(env, (double)done);
#else
  return number_value(env, -1);
#endif
}

int write_all(int fd, const uint8_t *source, size_t length, int64_t offset) {
  for (size_t done = 0; done < length;) {
    ssize_t count = pwrite(fd, source + done, length - done, (off_t)offset + (off_t)done);
    // A file write makes progress or fails. Treat 0 as an error to avoid an endless loop.
    if (count == 0) return EIO;
    if (count > 0) done += (size_t)count;
    else if (errno != EINTR) return errno;
  }
  return 0;
}

/** write(fd, source, start, length, offset): writes everything or throws. A partial write is not undone. */
napi_value write_file(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_transfer(env, info, "source", &transfer)) return NULL;
  int error = write_all(transfer.fd, transfer.data, transfer.length, transfer.offset);
  if (error != 0) throw_system(env, "write", error);
  return NULL;
}

/** Flushes a file to stable storage. Returns 0 on success, or the errno value. */
static int run_sync(struct job *job) {
  int result;
  do {
#if defined(__APPLE__)
    // On macOS, fsync does not flush the drive's own cache.
    result = fcntl(job->fd, F_FULLFSYNC);
    // Network and FUSE file systems lack F_FULLFSYNC, so fall back to fsync there. An I/O error must not be retried,
    // because a second sync could hide lost writes.
    if (result < 0 && (errno == ENOTSUP || errno == EINVAL || errno == ENOTTY)) result = fsync(job->fd);
#else
    result = fdatasync(job->fd);
#endif
  } while (result < 0 && errno == EINTR);
  return result < 0 ? errno : 0;
}

/** fdatasync(fd): a promise, resolved once every write that was complete before the call is on the disk. */
napi_value sync_data(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct job job = {.run = run_sync, .operation = "fdatasync"};
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &job.fd)) return NULL;
  return promise_job(env, pool_of_call(env, info), job, NULL);
}

/** fdatasyncNow(fd): syncs on the calling thread. */
napi_value sync_data_now(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int fd;
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &fd)) return NULL;
  int error = run_sync(&(struct job){.fd = fd});
  if (error != 0) throw_system(env, "fdatasync", error);
  return NULL;
}

static int run_drop(struct job *job) {
#ifdef POSIX_FADV_DONTNEED
  return posix_fadvise(job->fd, job->offset, job->length, POSIX_FADV_DONTNEED);
#else
  return (void)job, 0;
#endif
}

static int run_trim(struct job *job) {
#ifdef __GLIBC__
  malloc_trim(0);
#endif
  return (void)job, 0;
}

/** trimAllocator(): a promise. Only glibc's allocator keeps the free pages inside its heaps. */
napi_value trim_allocator(napi_env env, napi_callback_info info) {
  return promise_job(env, pool_of_call(env, info), (struct job){.run = run_trim, .operation = "malloc_trim"}, NULL);
}

#ifdef __APPLE__
/** F_PREALLOCATE reserves blocks beyond the end of the file, but leaves its size unchanged. */
static int fallocate(int fd, int mode, off_t offset, off_t length) {
  (void)mode;
  off_t size = file_size(fd);
  if (size < 0 || size >= offset + length) return size < 0 ? -1 : 0;
  fstore_t blocks = {.fst_flags = F_ALLOCATEALL, .fst_posmode = F_PEOFPOSMODE, .fst_length = offset + length - size};
  if (fcntl(fd, F_PREALLOCATE, &blocks) == 0) return ftruncate(fd, offset + length);
  if (errno == ENOTSUP || errno == EINVAL) errno = EOPNOTSUPP;
  return -1;
}
#endif

/** Reads the arguments (fd, offset, length). */
static bool read_range(napi_env env, napi_callback_info info, struct job *out) {
  napi_value values[3];
  return read_arguments(env, info, 3, values) && read_descriptor(env, values[0], &out->fd) &&
         read_integer(env, values[1], "offset", SAFE_INTEGER_MAX, &out->offset) &&
         read_integer(env, values[2], "length", SAFE_INTEGER_MAX, &out->length);
}

/** fallocate(fd, offset, length): allocates disk blocks for the range, so that later writes cannot fail with ENOSPC. */
napi_value allocate_file(napi_env env, napi_callback_info info) {
  struct job range;
  if (!read_range(env, info, &range)) return NULL;
#if defined(__linux__) || defined(__APPLE__) || defined(_WIN32)
  int result;
  do {
    result = fallocate(range.fd, 0, (off_t)range.offset, (off_t)range.length);
  } while (result < 0 && errno == EINTR);
  if (result < 0) throw_system(env, "fallocate", errno);
#else
  throw_system(env, "fallocate", EOPNOTSUPP);
#endif
  return NULL;
}

/**
 * dropCached(fd, offset, length): asks the kernel to evict the clean, unmapped pages of a range, and returns a promise.
 * It runs off the event loop, because Linux first waits for every CPU to drain its page lists.
 */
napi_value drop_cached(napi_env env, napi_callback_info info) {
  struct job job = {.run = run_drop, .operation = "fadvise"};
  return read_range(env, info, &job) ? promise_job(env, pool_of_call(env, info), job, NULL) : NULL;
}

/**
 * Takes or releases an exclusive lock on a file. OFD locks and flock both belong to the open file description, not the
 * process. A second open in the same process is therefore excluded too, and the kernel releases the lock with the last
 * descriptor, however the process exits.
 */
static int set_lock(int fd, bool take) {
#ifdef __linux__
  struct flock lock = {.l_type = take ? F_WRLCK : F_UNLCK, .l_whence = SEEK_SET, .l_start = 0, .l_len = 0};
  return fcntl(fd, F_OFD_SETLK, &lock);
#else
  return flock(fd, take ? LOCK_EX | LOCK_NB : LOCK_UN);
#endif
}

/** lock(fd): true if the lock was acquired, false if another open file holds it. Never blocks. */
napi_value lock_file(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  int fd;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  int result;
  do {
    result = set_lock(fd, true);
  } while (result < 0 && errno == EINTR);
  bool locked = result == 0;
  if (!locked && errno != EAGAIN && errno != EACCES && errno != EWOULDBLOCK) {
    throw_system(env, "lock", errno);
    return NULL;
  }
  napi_value value;
  return napi_get_boolean(env, locked, &value) == napi_ok ? value : NULL;
}

/**
 * lockDirectory(fd): locks a directory. Returns false if another open file has already locked it. Returns true on
 * success, and also if the file system cannot lock directories.
 */
napi_value lock_directory(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  int fd;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
#if defined(__linux__)
  // fcntl allows only read locks on a directory, so take one and then check whether anyone else holds one. flock is not
  // used, because it would conflict with a flock(1) command that wraps this process.
  struct flock own = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
  struct flock other = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
  bool is_busy = fcntl(fd, F_OFD_SETLK, &own) == 0 && fcntl(fd, F_OFD_GETLK, &other) == 0 && other.l_type != F_UNLCK;
#else
  bool is_busy = flock(fd, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK;
#endif
  napi_value value;
  return napi_get_boolean(env, !is_busy, &value) == napi_ok ? value : NULL;
}

/** isLocked(fd): whether another open file holds the lock. The descriptor may be read-only. */
napi_value is_locked(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  int fd;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  bool locked = false;
#ifdef __linux__
  struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = 0, .l_len = 0};
  if (fcntl(fd, F_OFD_GETLK, &lock) < 0) {
    throw_system(env, "lock", errno);
    return NULL;
  }
  locked = lock.l_type != F_UNLCK;
#else
  // flock cannot be queried, so briefly take a shared lock.
  if (flock(fd, LOCK_SH | LOCK_NB) == 0) flock(fd, LOCK_UN);
  else if (errno == EWOULDBLOCK) locked = true;
  else {
    throw_system(env, "lock", errno);
    return NULL;
  }
#endif
  napi_value value;
  return napi_get_boolean(env, locked, &value) == napi_ok ? value : NULL;
}

/** unlock(fd): releases the lock. Closing the descriptor also does. */
napi_value unlock_file(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  int fd;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  if (set_lock(fd, false) < 0) throw_system(env, "unlock", errno);
  return NULL;
}

/** duplicate(fd): duplicates a descriptor, with close-on-exec set. */
napi_value duplicate_descriptor(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  int fd;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
#ifdef _WIN32
  int copy = -1;
  errno = EOPNOTSUPP;
#else
  int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
#endif
  if (copy < 0) {
    throw_system(env, "dup", errno);
    return NULL;
  }
  return number_value(env, copy);
}

/** descriptorsMax(): the process's descriptor limit, or infinity if there is none. */
napi_value descriptors_max(napi_env env, napi_callback_info info) {
  (void)info;
#ifdef _WIN32
  // Node's C library allows this many open files. Sockets do not count towards it.
  return number_value(env, 8192);
#else
  struct rlimit limit;
  if (getrlimit(RLIMIT_NOFILE, &limit) < 0) {
    throw_system(env, "getrlimit", errno);
    return NULL;
  }
  return number_value(env, limit.rlim_cur == RLIM_INFINITY ? INFINITY : (double)limit.rlim_cur);
#endif
}
