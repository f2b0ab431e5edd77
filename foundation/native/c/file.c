/**
 * File I/O, allocation and locking by file descriptor.
 *
 * The caller owns the descriptor and must keep it open until any pending promise settles. Otherwise its number could be
 * reused for another file.
 */

#include "system.h"

#include "arguments.h"
#include "functions.h"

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

static napi_value number_value(napi_env env, double number) {
  napi_value result;
  return napi_create_double(env, number, &result) == napi_ok ? result : NULL;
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

/** write(fd, source, start, length, offset): writes everything or throws. A partial write is not undone. */
napi_value write_file(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_transfer(env, info, "source", &transfer)) return NULL;
  size_t done = 0;
  while (done < transfer.length) {
    ssize_t count = pwrite(transfer.fd, transfer.data + done, transfer.length - done, transfer.offset + (off_t)done);
    if (count < 0) {
      if (errno == EINTR) continue;
      throw_system(env, "write", errno);
      return NULL;
    }
    // A file write makes progress or fails. Treat 0 as an error to avoid an endless loop.
    if (count == 0) {
      throw_system(env, "write", EIO);
      return NULL;
    }
    done += (size_t)count;
  }
  return NULL;
}

/** A system call that runs in the libuv thread pool, and its promise. */
struct file_work {
  const char *operation;
  int fd;
  off_t offset;
  off_t length;
  int error;
  napi_deferred deferred;
  napi_async_work work;
};

static void run_drop(napi_env env, void *data) {
  (void)env, (void)data;
#ifdef POSIX_FADV_DONTNEED
  struct file_work *drop = data;
  drop->error = posix_fadvise(drop->fd, drop->offset, drop->length, POSIX_FADV_DONTNEED);
#endif
}

/**
 * Settles the promise and frees the work item. This also runs while a terminated worker is torn down, when the promise
 * can no longer be settled but the memory must still be freed.
 */
static void finish_work(napi_env env, napi_status status, void *data) {
  struct file_work *work = data;
  settle_system_call(env, work->deferred, work->operation, status == napi_ok ? work->error : EIO);
  napi_delete_async_work(env, work->work);
  free(work);
}

/** Queues the work and returns its promise, or throws and returns NULL. */
static napi_value start_work(napi_env env, struct file_work wanted, napi_async_execute_callback run) {
  struct file_work *work = calloc(1, sizeof *work);
  if (work == NULL) {
    throw_system(env, wanted.operation, ENOMEM);
    return NULL;
  }
  *work = wanted;
  napi_value name, promise;
  if (napi_create_string_utf8(env, wanted.operation, NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_async_work(env, NULL, name, run, finish_work, work, &work->work) != napi_ok) {
    free(work);
    throw_internal(env, "could not queue work on the thread pool");
    return NULL;
  }
  if (napi_create_promise(env, &work->deferred, &promise) != napi_ok ||
      napi_queue_async_work(env, work->work) != napi_ok) {
    napi_delete_async_work(env, work->work);
    free(work);
    throw_internal(env, "could not queue work on the thread pool");
    return NULL;
  }
  return promise;
}

static void run_trim(napi_env env, void *data) {
  (void)env, (void)data;
#ifdef __GLIBC__
  malloc_trim(0);
#endif
}

/** trimAllocator(): a promise. Only glibc's allocator keeps the free pages inside its heaps. */
napi_value trim_allocator(napi_env env, napi_callback_info info) {
  (void)info;
  return start_work(env, (struct file_work){.operation = "malloc_trim"}, run_trim);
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

/** fallocate(fd, offset, length): allocates disk blocks for the range, so that later writes cannot fail with ENOSPC. */
napi_value allocate_file(napi_env env, napi_callback_info info) {
  napi_value values[3];
  if (!read_arguments(env, info, 3, values)) return NULL;
  int fd;
  int64_t offset, length;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  if (!read_integer(env, values[1], "offset", SAFE_INTEGER_MAX, &offset)) return NULL;
  if (!read_integer(env, values[2], "length", SAFE_INTEGER_MAX, &length)) return NULL;
#if defined(__linux__) || defined(__APPLE__) || defined(_WIN32)
  int result;
  do {
    result = fallocate(fd, 0, (off_t)offset, (off_t)length);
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
  napi_value values[3];
  if (!read_arguments(env, info, 3, values)) return NULL;
  int fd;
  int64_t offset, length;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  if (!read_integer(env, values[1], "offset", SAFE_INTEGER_MAX, &offset)) return NULL;
  if (!read_integer(env, values[2], "length", SAFE_INTEGER_MAX, &length)) return NULL;
  const struct file_work work = {.operation = "fadvise", .fd = fd, .offset = (off_t)offset, .length = (off_t)length};
  return start_work(env, work, run_drop);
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
