/**
 * For libraries that are loaded with LD_PRELOAD to delay or fail a process's durable writes: its syncs, and its direct
 * writes through Linux AIO. The including file defines `before_sync`.
 */

#define _GNU_SOURCE

#include <dlfcn.h>
#include <errno.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

/** Whether the disk is sound right now, in which case nothing is changed. */
static int is_sound(void);
/** Waits for as long as the disk is slow. Returns whether the operation fails. */
static int before_sync(void);

static long kernel(long call, long a, long b, long c, long d, long e, long f) {
  static long (*real)(long, ...);
  if (real == NULL) real = dlsym(RTLD_NEXT, "syscall");
  return real(call, a, b, c, d, e, f);
}

static int sync_slowly(long call, int fd) {
  if (is_sound() || !before_sync()) return kernel(call, fd, 0, 0, 0, 0, 0);
  errno = EIO;
  return -1;
}

int fsync(int fd) { return sync_slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_slowly(SYS_fdatasync, fd); }

struct delayed {
  long context;
  struct iocb request;
};

/** Submits a write late. One that fails is submitted without its data, so the kernel reports that nothing was written. */
static void *submit_slowly(void *data) {
  struct delayed *delayed = data;
  struct iocb *request = &delayed->request;
  if (before_sync()) request->aio_nbytes = 0;
  if (kernel(SYS_io_submit, delayed->context, 1, (long)&request, 0, 0, 0) != 1 && errno != EINVAL) abort();
  free(delayed);
  return NULL;
}

long syscall(long call, ...) {
  long values[6];
  va_list list;
  va_start(list, call);
  for (int i = 0; i < 6; i++) values[i] = va_arg(list, long);
  va_end(list);
  if (call != SYS_io_submit || is_sound()) {
    return kernel(call, values[0], values[1], values[2], values[3], values[4], values[5]);
  }
  struct iocb **requests = (struct iocb **)values[2];
  long count = 0;
  // Like the kernel, this stops at an invalid request.
  for (; count < values[1] && requests[count]->aio_reserved2 == 0; count++) {
    struct delayed *delayed = malloc(sizeof *delayed);
    *delayed = (struct delayed){values[0], *requests[count]};
    pthread_t thread;
    if (pthread_create(&thread, NULL, submit_slowly, delayed) != 0) abort();
    pthread_detach(thread);
  }
  return count;
}
